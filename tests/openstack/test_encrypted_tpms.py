"""Emulated TPMs whose state swtpm encrypts with a passphrase from Barbican."""

import uuid
from contextlib import ExitStack

import pytest

from tests.openstack.access import Refused, control, other_host, wait_long
from tests.openstack.barbican import (
    LIVE,
    Barbican,
    assert_libvirt_secrets,
    assert_not_leaked,
    await_failure,
    verbose,
    volume_type,
)
from tests.openstack.project import BOOT_ID, NANO
from tests.openstack.random_kills import ServerLifecycleLoop, assert_kills_lose_nothing, call_with_retries
from tests.openstack.tpm import DEFINE, MARK, READ, succeeds

pytestmark = pytest.mark.barbican


@pytest.fixture(scope="module")
def flavor(module_project):
    """A function that returns a new flavor with a TPM."""
    compute = module_project.admin.compute

    def create(security=None):
        made = compute.create("flavor", name=f"tpm-{uuid.uuid4().hex[:8]}", vcpus=1, ram=128, disk=1)["id"]
        stack.callback(compute.delete, f"/flavors/{made}")
        specs = {"hw:tpm_version": "2.0"} | ({"hw:tpm_secret_security": security} if security else {})
        compute.post(f"/flavors/{made}/os-extra_specs", {"extra_specs": specs})
        return made

    with verbose(), ExitStack() as stack:
        yield create


@pytest.fixture(autouse=True)
def _no_secret_is_left(project):
    of_service = Barbican.of_service().list()
    yield
    project.clear()
    assert_libvirt_secrets()
    assert (Barbican.of_member(project).list(), Barbican.of_service().list()) == ([], of_service)


def boot_with_mark(project, flavor):
    server = project.boot(flavorRef=flavor)
    assert not succeeds(server, READ)
    assert succeeds(server, DEFINE)
    return server


def is_plain(server):
    state = f"/var/lib/libvirt/swtpm/{server.id}/tpm2/tpm2-00.permall"
    return MARK.decode() in control("on", server.host, "sh", "-c", f"tr -cd '[:print:]' <{state}")


def test_only_the_owner_starts_a_guest_with_the_default_policy(project, flavor):
    server, barbican = boot_with_mark(project, flavor()), Barbican.of_member(project)
    (secret,), boot_id = barbican.list(), server.run(BOOT_ID)
    assert not is_plain(server)
    assert_libvirt_secrets()
    for request, value, action, reason in (
        ("reboot", {"type": "HARD"}, "reboot", "The key of the TPM cannot be read"),
        ("reboot", {"type": "SOFT"}, "reboot", "The key of the TPM cannot be read"),
        ("migrate", None, "migrate", "The key of the TPM cannot be read"),
        ("os-migrateLive", LIVE, "live-migration", "hw:tpm_secret_security is not host"),
    ):
        project.admin.compute.post(f"{server.path}/action", {request: value})
        assert reason in await_failure(server, action)
        assert server.becomes("ACTIVE").run(BOOT_ID) == boot_id

    server.act("suspend", then="SUSPENDED")
    server.act("resume")
    server.act("reboot", {"type": "HARD"})
    assert succeeds(server.booted(), READ)
    server.act("resize", {"flavorRef": flavor("user")}, then="VERIFY_RESIZE")
    server.act("confirmResize")
    assert succeeds(server.booted(), READ)
    assert (is_plain(server), barbican.list()) == (False, [secret])
    assert_libvirt_secrets()
    assert_not_leaked(barbican.read(secret))


def test_an_administrator_reboots_and_live_migrates_with_the_policy_host(project, flavor):
    server, barbican = boot_with_mark(project, flavor("host")), Barbican.of_member(project)
    destination = other_host(server.host)
    server.act("os-migrateLive", LIVE, user=project.admin)
    assert (server.host, succeeds(server, READ), is_plain(server)) == (destination, True, False)
    assert_libvirt_secrets((destination, server.id))
    server.act("reboot", {"type": "HARD"}, user=project.admin)
    assert succeeds(server.booted(), READ)
    assert_not_leaked(barbican.read(*barbican.list()))


def test_an_administrator_cold_migrates_with_the_policy_deployment(project, flavor):
    server = boot_with_mark(project, flavor("deployment"))
    destination = other_host(server.host)
    assert Barbican.of_member(project).list() == []
    server.act("migrate", then="VERIFY_RESIZE", user=project.admin)
    server.act("confirmResize")
    assert (server.booted().host, succeeds(server, READ), is_plain(server)) == (destination, True, False)
    with pytest.raises(Refused, match=r"400 .*to or from deployment"):
        server.act("resize", {"flavorRef": flavor("user")})
    with pytest.raises(Refused, match=r"400 .*hw:tpm_secret_security is not host"):
        server.act("os-migrateLive", LIVE, user=project.admin)


def test_a_reverted_resize_deletes_the_key_that_it_has_created(project, flavor):
    server, barbican = project.boot(flavorRef=NANO), Barbican.of_member(project)
    server.act("resize", {"flavorRef": flavor("host")}, then="VERIFY_RESIZE")
    assert len(barbican.list()) == 1
    server.act("revertResize")
    wait_long(lambda: barbican.list() == [])
    assert_libvirt_secrets()


def test_a_tpm_from_a_cloud_without_a_key_manager_stays_plain(project, flavor):
    with verbose("[barbican]\nbarbican_region_name = Nowhere\n"):
        server = boot_with_mark(project, flavor())
        assert is_plain(server)
        refused = project.create(flavorRef=flavor("host"))
        wait_long(lambda: refused.show()["status"] == "ERROR", explain=refused.show)
        assert "the service catalog has no key manager" in refused.show()["fault"]["message"]
    server.act("reboot", {"type": "HARD"}, user=project.admin)
    server.booted().act("os-migrateLive", LIVE, user=project.admin)
    assert (succeeds(server, READ), is_plain(server), Barbican.of_member(project).list()) == (True, True, [])


class TpmLifecycleLoop(ServerLifecycleLoop):
    def boot(self):
        super().boot()
        assert succeeds(self.server, DEFINE)

    def shelve(self):
        """A server with a TPM cannot be shelved, so it is rebooted."""
        self.act("reboot", {"type": "HARD"}, "ACTIVE")

    def check(self):
        super().check()
        assert (succeeds(self.server, READ), call_with_retries(lambda: is_plain(self.server))) == (True, False)


def test_no_kill_loses_a_key_or_leaves_one_behind(project, flavor):
    barbican = Barbican.of_member(project)
    with volume_type(project, luks=True) as luks:
        volume = project.new_volume(volume_type=luks)
        key = project.volume(volume)["encryption_key_id"]
        barbican.share(key, Barbican.of_service().user_id)
        assert_kills_lose_nothing(
            project,
            ServerLifecycleLoop(project, "luks", volume),
            TpmLifecycleLoop(project, "tpm", larger=flavor("host"), flavorRef=flavor("host")),
        )
        assert_not_leaked(barbican.read(key))
