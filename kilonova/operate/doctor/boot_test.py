"""`kilonova doctor --boot`: boots a test server with a port and a volume, checks Neutron's events, cleans up."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from kilonova.clients.rest import RestClient
from kilonova.core import ids
from kilonova.core.data_classes import dataclass
from kilonova.db import cell_schema
from kilonova.db.queries.workflows import journal, journal_history
from kilonova.operate.doctor.boot_test_resources import BootTestResources, defer_interrupt
from kilonova.operate.doctor.endpoints import format_token_roles_hint
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report, run_check
from kilonova.sql.engine import Database
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.run import now_ms
from kilonova.workflows.steps import vif_plugging

_PLUGGED: Final = "network-vif-plugged"
_EVENTS: Final = "[nova] and [DEFAULT] notify_nova_on_port_{}_changes in neutron.conf"
_EVENT_SECONDS: Final = 30.0  # Neutron sends events in batches, by default every two seconds
_WITH_HOST: Final = "2.74"

EVENTS_CHECK: Final = ("boot: events of neutron", _EVENTS.format("data"))
"""The name and the fix of `BootTest.check_events`."""
LOGS: Final = "The logs of the conductor and of the agent"
BY_HAND: Final = "Delete what is left by hand"


@dataclass(frozen=True, slots=True)
class BootOptions:
    """The options of `kilonova doctor --boot`.

    image, flavor, network: names or ids; None selects a default.
    seconds: the timeout for each resource.
    volume_type: a name or id; None selects Cinder's default.
    hosts: the hosts of `--hosts`; without any, the scheduler chooses one.
    """

    image: str | None
    flavor: str | None
    network: str | None
    seconds: float
    volume_type: str | None = None
    hosts: tuple[str, ...] = ()


def check(
    report: Report, conf: Any, clients: Mapping[str, RestClient], cells: Sequence[Database], options: BootOptions
) -> None:
    """Run the steps of the boot test until one fails. Always deletes the created resources, even if interrupted."""
    test = BootTest(conf, BootTestResources(clients, options.seconds), cells, options)
    steps: list[tuple[str, str, Callable[[], str]]] = [("boot: port", "--network", test.create_port)]
    if "cinder" in clients:
        steps.append(
            ("boot: volume", "[DEFAULT] enabled_backends, default_volume_type in cinder.conf", test.add_volume)
        )
    steps.append(("boot: server", LOGS, test.boot))
    steps.append((*EVENTS_CHECK, test.check_events))
    try:
        if not prepare(report, test.resources, options):
            return
        for step in steps:
            if not report.add(run_check(*step)):
                break
    finally:
        remove_resources(report, test.resources)


def prepare(report: Report, resources: BootTestResources, options: BootOptions) -> bool:
    """Look up what the options name, and only then create the network if none is named. Return whether that worked."""

    def probe() -> str:
        image = resources.find_image(options.image)
        flavor = resources.find_flavor(options.flavor, image)
        resources.find_volume_type(options.volume_type)
        resources.choose_network(options.network)
        return f"image {image['name']}, flavor {flavor['name']}, network {resources.network}"

    return report.add(run_check("boot: preparation", "--network", probe))


def remove_resources(report: Report, resources: BootTestResources) -> None:
    """Delete all that the test has created, and report what is left. It takes two interrupts to give that up."""
    with defer_interrupt():
        report.add(run_check("boot: removal", BY_HAND, resources.remove_all))


class BootTest:
    """One test server. port, volume, server: the ids, each empty until the resource is created."""

    def __init__(
        self, conf: Any, resources: BootTestResources, cells: Sequence[Database], options: BootOptions
    ) -> None:
        self._conf, self.resources, self._cells, self._options = conf, resources, cells, options
        self.port = self.volume = self.server = ""

    def create_port(self) -> str:
        """Create the server's port."""
        self.port = self.resources.create("port", network_id=self.resources.network)
        return self.port

    def add_volume(self, zone: str | None = None) -> str:
        """Create a volume, in Cinder's default availability zone unless one is given."""
        fields = {"volume_type": self.resources.find_volume_type(self._options.volume_type), "availability_zone": zone}
        self.volume = self.resources.create(
            "volume", size=1, **{name: value for name, value in fields.items() if value}
        )
        status = self.resources.wait_for_status_change("volume", self.volume, "creating")["status"]
        if status == "creating":
            raise self.resources.build_timeout("The new volume is still creating", "The logs of Cinder")
        if status != "available":
            raise CheckFailed(f"The new volume is in status {status}.")
        # Only services may detach. Detaching a nonexistent attachment tests this permission and changes nothing.
        rest, path = self.resources.locate("volume", self.volume)
        if rest.request("POST", f"{path}/action", json={"os-detach": {"attachment_id": ids.new_uuid()}}).status == 409:
            details = "Cinder does not take Kilonova for a service, and would refuse to detach volumes."
            raise CheckFailed(details, format_token_roles_hint("cinder"))
        return self.volume

    def boot(self, host: str | None = None) -> str:
        """Create the server with the port, and the volume if there is one. host: None lets the scheduler choose."""
        image = self.resources.find_image(self._options.image)
        flavor = self.resources.find_flavor(self._options.flavor, image)
        root = {"source_type": "image", "destination_type": "local", "uuid": image["id"], "boot_index": 0}
        volume = {"source_type": "volume", "destination_type": "volume", "uuid": self.volume, "boot_index": -1}
        self.server = self.resources.create(
            "server",
            _WITH_HOST,
            **({"host": host} if host else {}),
            imageRef=image["id"],
            flavorRef=flavor["id"],
            networks=[{"port": self.port}],
            block_device_mapping_v2=[root, volume] if self.volume else [root],
        )
        server = self.resources.wait_for_status_change("server", self.server, "BUILD")
        if server["status"] == "BUILD":
            raise self.resources.build_timeout("The server is still in status BUILD", self._suggest_fix("") or LOGS)
        if server["status"] != "ACTIVE":
            reason = server.get("fault", {}).get("message", "")
            details = f"The server is in status {server['status']}. {reason}".strip()
            raise CheckFailed(details, self._suggest_fix(reason))
        if (
            self.volume
            and self.resources.wait_for_status_change("volume", self.volume, "attaching")["status"] != "in-use"
        ):
            raise CheckFailed("The server runs, but Cinder does not show its volume as in use.")
        return f"ACTIVE on {server.get('OS-EXT-SRV-ATTR:host')}, from {image['name']} with {flavor['name']}"

    def _suggest_fix(self, reason: str) -> str | None:
        if _PLUGGED in reason or (not reason and any(self._iter_vif_waits())):
            return f"Neutron's agent on the host, or {_EVENTS.format('status')}"
        if "No valid host" in reason:
            return "--flavor; `kilonova simulate` tells why no host fits"
        if "bound" in reason:
            return "[DEFAULT] host of the agent, and Neutron's agent on that host"
        return "libvirt's secret for Ceph on the host" if "ecret not found" in reason else None

    def check_events(self) -> str:
        """Check that Neutron's network-changed and network-vif-plugged events reach Kilonova.

        The test infers this from timing: without events, Kilonova would not show a port's new address at once, and
        would wait for a port until it polls Neutron.
        """
        if not self._is_new_address_shown():
            raise CheckFailed("Kilonova has not learnt of a port's new address: Neutron's events do not arrive.")
        if not self._conf.vif_plugging_timeout:
            return f"network-changed has arrived; {_PLUGGED} is not awaited"
        if (waited := max(self._iter_vif_waits(), default=0.0)) >= vif_plugging.POLL_S:
            details = f"The server has waited {waited:.0f} seconds for {_PLUGGED}. It is late, or is not sent."
            raise CheckWarning(details, _EVENTS.format("status"))
        return f"{_PLUGGED} and network-changed have arrived"

    def _is_new_address_shown(self) -> bool:
        before = self.resources.show("port", self.port)["fixed_ips"]
        rest, path = self.resources.locate("port", self.port)
        more = [*before, {"subnet_id": before[0]["subnet_id"]}]
        expected = {
            fixed_ip["ip_address"]
            for fixed_ip in rest.call("PUT", path, json={"port": {"fixed_ips": more}})["port"]["fixed_ips"]
        }

        def is_shown() -> bool:
            networks = self.resources.show("server", self.server)["addresses"].values()
            return expected <= {address["addr"] for addresses in networks for address in addresses}

        return bool(self.resources.wait_until(is_shown, _EVENT_SECONDS))

    def _iter_vif_waits(self) -> Iterator[float]:
        """Yield the seconds of each wait for network-vif-plugged, from the timelines of the server's workflows."""
        for cell in self._cells:
            for row in journal_history.list_latest(cell, journal.get_tables(cell_schema.metadata), self.server, 5):
                log = state_machine.decode(row.log)
                for period in (*log.timeline, state_machine.build_period(log, "", "", now_ms())):
                    waits = period.activity.waits if period.activity else ()
                    end = period.start + period.milliseconds
                    yield from ((end - since) / 1000 for event, since in waits if event == _PLUGGED)
