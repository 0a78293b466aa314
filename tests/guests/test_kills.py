"""Each process is killed, and all together, at each command of a build, attachment, resize, migration and deletion.

The lab holds the command. The kill comes while it is held, or at a moment while it runs. Afterwards the server
is ACTIVE, SHUTOFF or in ERROR with a reason, it has what it should have, and nothing else is there.
"""

from __future__ import annotations

import os
import random
import signal
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress

import pytest

from kilonova.clients.rest import TransportError
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.virt.libvirt.host.python_binding import libvirt
from tests.guests import boot_sector, invariants
from tests.guests.cloud import PATIENCE, Guest, GuestCloud, wait_long
from tests.support import resources

pytestmark = pytest.mark.full

HOSTS, NAME, LAB = 2, "victim", "/lab"
LONGEST_COMMAND = 0.4  # seconds, on an idle machine


def attach_volume(guest: Guest) -> None:
    body = {"volumeAttachment": {"volumeId": resources.volume(guest.cloud.demo), "delete_on_termination": True}}
    guest.cloud.demo.at("2.79").request("POST", f"/servers/{guest.id}/os-volume_attachments", body)


def attach_port(guest: Guest) -> None:
    body = {"interfaceAttachment": {"net_id": resources.network(guest.cloud.demo)}}
    guest.cloud.demo.request("POST", f"/servers/{guest.id}/os-interface", body)


def resize(guest: Guest) -> None:
    resources.act(guest.cloud.demo, guest.id, "resize", {"flavorRef": "larger"})


def confirm(guest: Guest) -> None:
    guest.act("resize", {"flavorRef": "larger"}, then="VERIFY_RESIZE")
    guest.cloud.demo.request("POST", f"/servers/{guest.id}/action", {"confirmResize": None})


def revert(guest: Guest) -> None:
    guest.act("resize", {"flavorRef": "larger"}, then="VERIFY_RESIZE")
    resources.act(guest.cloud.demo, guest.id, "revertResize")


def migrate(guest: Guest) -> None:
    resources.act(guest.cloud.admin.at("latest"), guest.id, "os-migrateLive", {"host": None, "block_migration": "auto"})


def delete(guest: Guest) -> None:
    guest.cloud.demo.request("DELETE", f"/servers/{guest.id}")


OPERATIONS: dict[str, tuple[Callable[[Guest], None] | None, tuple[str, ...]]] = {
    "build": (None, ("spawn", "power")),
    "volume": (attach_volume, ("disk",)),
    "port": (attach_port, ("disk",)),
    "resize": (resize, ("pack", "unpack", "power")),
    "confirm": (confirm, ("discard",)),
    "revert": (revert, ("activate", "discard")),
    "live": (migrate, ("offer", "check", "migrate", "land", "withdraw")),
    "delete": (delete, ("destroy",)),
}
"""How each operation is asked for, and its commands to the agent."""
STEPS = [(operation, call) for operation, (_, calls) in OPERATIONS.items() for call in calls]
VICTIMS = ("qemu", "libvirtd", "control", "keeper", "dhcp", "uplink")
KILLS = [("all", "during"), *((victim, "during") for victim in VICTIMS), ("qemu", "before"), ("all", "before")]


@pytest.fixture(scope="module")
def cloud(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GuestCloud]:
    folder = tmp_path_factory.mktemp("kills")
    made = GuestCloud(folder / "state", [f"--hosts={HOSTS}"])
    (folder / "sector.raw").write_bytes(boot_sector.DISK)
    try:
        made.start()
        made.kilonova("image", "add", folder / "sector.raw", "--name=sector")
        for name, ram in (("small", 32), ("larger", 48)):
            made.admin.ok("POST", "/flavors", {"flavor": {"id": name, "name": name, "ram": ram, "vcpus": 1, "disk": 1}})
        yield made
    finally:
        made.kilonova("down", "--guests")


@pytest.fixture(autouse=True)
def emptied(cloud: GuestCloud) -> Iterator[None]:
    yield
    cloud.admin.ok("DELETE", "/faults", service=LAB)
    while cloud.guests:
        cloud.guests.pop().delete()
    wait_until_consistent(cloud)


def create(cloud: GuestCloud) -> Guest:
    server = resources.create(cloud.demo, name=NAME, flavorRef="small", imageRef=resources.image(cloud.demo, "sector"))
    cloud.guests.append(Guest(cloud, server, NAME))
    return cloud.guests[-1]


def send_until_killed(begin: Callable[[Guest], None], guest: Guest) -> None:
    """Begin an operation. Some respond only at their end, so a kill of the control plane drops their connection."""
    with suppress(TransportError):
        begin(guest)


def hold(cloud: GuestCloud, operation: str, call: str) -> Guest:
    """Begin an operation, and return when its command is held."""
    begin, _ = OPERATIONS[operation]
    guest = create(cloud).becomes("ACTIVE") if begin else None
    cloud.admin.ok("POST", "/faults", {"fault": {"kind": "server-hold", "server": NAME, "call": call}}, service=LAB)
    if begin:
        threading.Thread(target=send_until_killed, args=(begin, guest), daemon=True).start()
    guest = guest or create(cloud)
    wait_long(lambda: cloud.admin.get("/faults", service=LAB)["faults"][0]["hits"], explain=guest.show)
    return guest


def kill(cloud: GuestCloud, victims: tuple[str, ...]) -> None:
    known = {"control": cloud.pid, **cloud.rootless.get_pids()}
    known |= {f"qemu-{pid}": pid for pid, _ in invariants.processes(cloud, "qemu-system")}
    for name, pid in known.items():
        if name.startswith(victims):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
    if "control" in victims:
        cloud.start()


def is_finished(guest: Guest) -> bool:
    """Whether the server's last action has ended. An attachment has no task state."""
    path = f"/servers/{guest.id}/os-instance-actions"
    request = guest.cloud.admin.get(path)["instanceActions"][0]["request_id"]
    events = guest.cloud.admin.get(f"{path}/{request}")["instanceAction"]["events"]
    return all(event["finish_time"] for event in events)


def wait_until_consistent(cloud: GuestCloud) -> None:
    def at_rest() -> bool:
        for server in cloud.demo.get("/servers?status=VERIFY_RESIZE")["servers"]:
            cloud.demo.request("POST", f"/servers/{server['id']}/action", {"confirmResize": None})
        with suppress(HypervisorUnreachable, libvirt.libvirtError, OSError):
            return not invariants.differences(cloud, HOSTS)
        return False

    wait_long(at_rest, explain=lambda: invariants.differences(cloud, HOSTS))


@pytest.mark.parametrize(("operation", "call"), STEPS)
@pytest.mark.parametrize(("victim", "moment"), KILLS)
def test_a_kill_leaves_nothing_half_done(
    cloud: GuestCloud, operation: str, call: str, victim: str, moment: str
) -> None:
    guest = hold(cloud, operation, call)
    if moment == "during":
        cloud.admin.ok("DELETE", "/faults", service=LAB)
        slowness = max(1, os.getloadavg()[0] / len(os.sched_getaffinity(0)))
        time.sleep(slowness * LONGEST_COMMAND * random.random() ** 2)
    kill(cloud, VICTIMS if victim == "all" else (victim,))
    cloud.admin.ok("DELETE", "/faults", service=LAB)
    if operation == "delete":
        resources.server_gone(cloud.demo, guest.id, PATIENCE)
        return
    wait_long(lambda: is_finished(guest), explain=guest.show)
    wait_until_consistent(cloud)
    if victim not in ("all", "qemu", "libvirtd"):
        assert guest.show()["status"] == "ACTIVE", guest.show()
    elif guest.show()["status"] == "SHUTOFF":
        guest.act("os-start")
        wait_until_consistent(cloud)


def test_a_host_gets_no_servers_while_its_libvirt_hangs(cloud: GuestCloud) -> None:
    def disabled() -> list[str]:
        return [one["host"] for one in cloud.admin.get("/os-services")["services"] if one["status"] == "disabled"]

    cloud.rootless.signal("libvirtd-qemu-1", signal.SIGSTOP)
    try:
        assert wait_long(disabled) == ["qemu-1"]
        assert [create(cloud).becomes("ACTIVE").host for _ in range(2)] == ["qemu-2", "qemu-2"]
    finally:
        cloud.rootless.signal("libvirtd-qemu-1", signal.SIGCONT)
    wait_long(lambda: not disabled())


def test_after_a_reboot_of_the_machine_servers_are_off_or_still_suspended(cloud: GuestCloud) -> None:
    running, suspended = create(cloud).becomes("ACTIVE"), create(cloud).becomes("ACTIVE")
    suspended.act("suspend", then="SUSPENDED")
    os.kill(cloud.pid, signal.SIGKILL)
    cloud.rootless.destroy()
    cloud.start()
    running.becomes("SHUTOFF").act("os-start")
    suspended.act("resume")
    wait_until_consistent(cloud)
