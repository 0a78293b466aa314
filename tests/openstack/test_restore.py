"""The databases of Kilonova and Placement are restored by the manual, after their servers have moved and changed."""

import subprocess
import time
from contextlib import ExitStack, contextmanager

from tests.openstack.access import ETC, HOSTS, await_heartbeats, control, output, virsh, wait_long
from tests.openstack.leftovers import assert_no_leftovers
from tests.openstack.project import BOOT_ID, MICRO, MIGRATE, SSH_OPTIONS

PROCESSES = [f"kn-{name}" for name in ("placement", "api", "metadata", "consoleproxy", "conductor", "scheduler")]
PROCESSES += ["kn-agent1", "kn-agent2"]
DRAINED, OTHER = HOSTS
RECONCILED_S = 150  # by when reconcilers have repaired what they found in their first run


def follow_manual(number, folder):
    """Run a block of the manual's section on MariaDB: the first one dumps the databases, the second restores them."""
    (folder / ".my.cnf").write_text((ETC / "mariadb.cnf").read_text())
    variables = (f"HOME={folder}", f"BACKUP={folder}", "PREFIX=kilonova_", "NAMES=api cell1 cell1_cell0 placement")
    commands = control("call", "eval", f'. "$SETUP/manual.sh" && manual admin/backup MariaDB {number}')
    output("env", *variables, "sh", "-ec", commands)


def boot_on(project, host, **fields):
    server = project.boot(**fields)
    if server.host != host:
        server.act("os-migrateLive", MIGRATE, user=project.admin)
    return server


def drain(project, host):
    """Move all servers off a host, and enable it again, since a resize needs the second host."""
    compute = project.admin.compute
    (service,) = compute.get(f"/os-services?host={host}&binary=nova-compute")["services"]
    try:
        output("kilonova", "host", "drain", "--wait", host)
    finally:
        compute.put(f"/os-services/{service['id']}", {"status": "enabled"})
    await_heartbeats(project.admin)


@contextmanager
def ssh_session(server, log):
    """Keep an SSH session open. Yields a function that asserts that it still delivers output."""

    def assert_alive():
        size = log.stat().st_size
        wait_long(lambda: ssh.poll() is not None or log.stat().st_size > size, seconds=30, explain=server.show)
        assert ssh.poll() is None, f"The session with {server.id} has ended"

    server.run("true")
    options = [f"-o{option}" for option in SSH_OPTIONS]
    command = ["ssh", "-F/dev/null", *options, f"-i{server.project.key}", f"root@{server.address}"]
    command.append("while echo alive; do sleep 1; done")
    with log.open("w") as file, subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file) as ssh:
        try:
            assert_alive()
            yield assert_alive
        finally:
            ssh.terminate()


def describe(server):
    """Return what a server's record says about its guest; None if it has no record, or a task."""
    if server.project.member.compute.lacks(server.path) or (shown := server.show())["OS-EXT-STS:task_state"]:
        return None
    volumes = sorted(volume["id"] for volume in shown["os-extended-volumes:volumes_attached"])
    return shown["OS-EXT-SRV-ATTR:host"], shown["flavor"]["original_name"], volumes, shown["OS-EXT-STS:power_state"]


def await_records(expected):
    def read():
        return {server.id: describe(server) for server in expected}

    wanted = {server.id: record for server, record in expected.items()}
    wait_long(lambda: read() == wanted, explain=lambda: f"{read()} is not {wanted}")


def adopt(server):
    """Run the command for newer guests until it has found a server's guest, for which it needs the host's report."""

    def is_adopted():
        output("kilonova", "reconcile", "newer_guests", "--apply-all")
        return not server.project.member.compute.lacks(server.path)

    wait_long(is_adopted, explain=lambda: output("kilonova", "reconcile", "newer_guests", "--dry-run"))


def remove_original(server, source):
    """End a resize that was unconfirmed at the restore. Its original must have waited for this."""
    assert server.id in virsh(source, "list", "--all", "--uuid")
    if server.show()["status"] == "VERIFY_RESIZE":
        server.act("confirmResize")
        return

    def is_removed():
        output("kilonova", "reconcile", "guests", "--apply-all")
        return server.id not in virsh(source, "list", "--all", "--uuid")

    wait_long(is_removed, explain=lambda: output("kilonova", "reconcile", "guests", "--dry-run"))


def test_guests_run_on_through_a_restore_and_their_records_follow_them(project, tmp_path):
    local, on_volume = boot_on(project, DRAINED), boot_on(project, DRAINED, **project.root_volume())
    confirmed, unconfirmed = boot_on(project, OTHER), boot_on(project, OTHER)
    follow_manual(1, tmp_path)

    drain(project, DRAINED)
    for server in (confirmed, unconfirmed):
        server.act("resize", {"flavorRef": MICRO}, then="VERIFY_RESIZE")
        server.booted("VERIFY_RESIZE")
    confirmed.act("confirmResize")
    volume = project.new_volume()
    local.write(local.attach(volume), "data")
    newer, older = project.boot(), (local, on_volume, confirmed, unconfirmed)
    servers = (*older, newer)
    for server in servers:
        server.write("/mark", server.id)
    records = {server: describe(server) for server in servers}
    boot_ids = [server.run(BOOT_ID) for server in servers]
    assert [server.host for server in older] == [OTHER, OTHER, DRAINED, DRAINED]

    with ExitStack() as stack:
        sessions = [stack.enter_context(ssh_session(server, tmp_path / server.id)) for server in servers]
        try:
            control("stop", *PROCESSES)
            follow_manual(2, tmp_path)
        finally:
            control("start", *PROCESSES)
        assert project.member.compute.lacks(newer.path)
        await_records({server: records[server] for server in older})
        adopt(newer)
        await_records(records)
        end = time.monotonic() + RECONCILED_S
        while time.monotonic() < end:
            for assert_alive in sessions:
                assert_alive()
    assert {server: describe(server) for server in servers} == records
    for server in older:
        assert "follow_guest" in output("kilonova", "story", server.id)

    remove_original(unconfirmed, OTHER)
    assert_no_leftovers(project)
    for server, boot_id in zip(servers, boot_ids, strict=True):
        server.becomes("ACTIVE").act("os-migrateLive", MIGRATE, user=project.admin)
        assert server.host != records[server][0]
        assert (server.run(BOOT_ID), server.read("/mark")) == (boot_id, server.id)
    assert local.read(local.disk_of(volume)) == "data"
    assert_no_leftovers(project)
