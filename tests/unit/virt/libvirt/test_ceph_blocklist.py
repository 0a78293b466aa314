"""Which Ceph clients a takeover of a guest's disks blocklists, and when their entries are removed."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from kilonova.virt.libvirt.storage.ceph import blocklist
from kilonova.virt.libvirt.storage.ceph.cluster import CephFailed

QEMU, RESTARTED, BACKUP = "192.0.2.1:0/11", "192.0.2.1:0/12", "[2001:db8::9]:0/99"


class Pool:
    """A pool with one disk, as the host `old` sees it."""

    def __init__(self):
        self.watchers, self.lockers, self.blocked, self.attributes = [QEMU, BACKUP], [], set(), {}
        self.host, self.client = SimpleNamespace(name="old"), SimpleNamespace(wait_for_latest_osdmap=lambda: None)
        self.may_remove = True

    def list_disks(self, _server):
        return ["disk"]

    def open_image(self, _name, write=False):
        return nullcontext(self)

    def watchers_list(self):
        return [{"addr": address} for address in self.watchers]

    def list_lockers(self):
        return {"lockers": [("client", "cookie", address) for address in self.lockers]}

    def break_lock(self, _client, _cookie):
        self.lockers.pop()

    def run(self, _command, blocklistop, addr, expire=None):
        if blocklistop == "rm" and not self.may_remove:
            raise CephFailed("Ceph has denied access")
        (self.blocked.add if blocklistop == "add" else self.blocked.discard)(addr)

    def take(self, owner="old"):
        blocklist.fence(self, "s", ["disk"], owner)
        return self.blocked


@pytest.fixture
def pool(monkeypatch):
    monkeypatch.setattr(blocklist, "rbd", SimpleNamespace(ImageNotFound=LookupError))
    monkeypatch.setattr(blocklist, "_is_local", lambda address: address.startswith("192.0.2.1:"))
    monkeypatch.setattr(blocklist.guest_object, "read", lambda pool, _server, kind: pool.attributes.get(kind))
    monkeypatch.setattr(blocklist.guest_object, "write", lambda pool, _, one: pool.attributes.update({type(one): one}))
    blocklist.record(made := Pool(), "s", running=True)
    return made


def test_the_old_hosts_clients_are_blocklisted_also_if_forgotten_or_unrecorded_but_a_backup_is_not(pool):
    pool.watchers = [RESTARTED, BACKUP]
    assert pool.take() == {QEMU, RESTARTED}


def test_nothing_is_blocklisted_for_a_stopped_guest(pool):
    pool.watchers = [BACKUP]
    blocklist.record(pool, "s", running=False)
    assert pool.take() == set()


@pytest.mark.parametrize("doubt", ["lock", "migration", "another owner", "nat"])
def test_a_client_that_may_be_the_guest_is_blocklisted(pool, doubt):
    if doubt == "lock":
        pool.lockers = [BACKUP]
    elif doubt == "migration":
        blocklist.expect_other_hosts(pool, "s")
    elif doubt == "nat":
        pool.watchers = [BACKUP]
        blocklist.record(pool, "s", running=True)
        pool.watchers = []
    assert (BACKUP in pool.take("third" if doubt == "another owner" else "old"), pool.lockers) == (True, [])


def test_only_the_old_host_removes_entries_and_only_its_own(pool, caplog):
    pool.lockers = [BACKUP]
    pool.take()
    for name, may_remove, left in (("new", True, {QEMU}), ("old", False, {QEMU}), ("old", True, set())):
        pool.host.name, pool.may_remove = name, may_remove
        blocklist.lift(pool, "s")
        assert pool.blocked == {BACKUP, *left}
    assert f"`ceph osd blocklist rm`: {QEMU}" in caplog.text
