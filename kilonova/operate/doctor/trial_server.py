"""`kilonova doctor --boot`: boots a test server with a port and a volume, checks Neutron's events, cleans up."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from kilonova.clients.rest import RestClient
from kilonova.core import ids
from kilonova.db import cell_schema
from kilonova.db.queries import journal, journal_history
from kilonova.operate.doctor.endpoints import service_token_roles
from kilonova.operate.doctor.report import Caution, Problem, Report, finding_of
from kilonova.operate.doctor.trial_resources import Resources
from kilonova.sql.engine import Database
from kilonova.workflows.engine import state_machine
from kilonova.workflows.engine.run import now_ms
from kilonova.workflows.steps import vif_plugging

_PLUGGED: Final = "network-vif-plugged"
_EVENTS: Final = "[nova] and [DEFAULT] notify_nova_on_port_{}_changes in neutron.conf"
_EVENT_SECONDS: Final = 30.0  # Neutron sends events in batches, by default every two seconds


@dataclass(frozen=True, slots=True)
class Wishes:
    """The options of `kilonova doctor --boot`.

    image, flavor, network: names or ids; None selects a default. seconds: the timeout for each resource.
    """

    image: str | None
    flavor: str | None
    network: str | None
    seconds: float


def check(
    report: Report, conf: Any, clients: Mapping[str, RestClient], cells: Sequence[Database], options: Wishes
) -> None:
    """Run the steps of the boot test until one fails. Always deletes the created resources, even if interrupted."""
    test = _Trial(conf, Resources(clients, options.seconds), cells, options)
    steps: list[tuple[str, str, Callable[[], str]]] = [("boot: port", "--network", test.create_port)]
    if "cinder" in clients:
        steps.append(
            ("boot: volume", "[DEFAULT] enabled_backends, default_volume_type in cinder.conf", test.add_volume)
        )
    steps.append(("boot: server", "The logs of the conductor and of the agent", test.boot))
    steps.append(("boot: events of neutron", _EVENTS.format("data"), test.events))
    try:
        for step in steps:
            if not report.add(finding_of(*step)):
                break
    finally:
        report.add(finding_of("boot: removal", "Delete what is left by hand", test.resources.remove_all))


class _Trial:
    def __init__(self, conf: Any, resources: Resources, cells: Sequence[Database], options: Wishes) -> None:
        self._conf, self.resources, self._cells, self._wishes = conf, resources, cells, options
        self._port = self._volume = self._server = ""

    def create_port(self) -> str:
        self._port = self.resources.create("port", network_id=self.resources.network(self._wishes.network))
        return self._port

    def add_volume(self) -> str:
        self._volume = self.resources.create("volume", size=1)
        if (status := self.resources.settled("volume", self._volume, "creating")["status"]) != "available":
            raise Problem(f"The new volume is in status {status}.")
        # Only services may detach. Detaching a nonexistent attachment tests this permission and changes nothing.
        rest, path = self.resources.at("volume", self._volume)
        if rest.request("POST", f"{path}/action", json={"os-detach": {"attachment_id": ids.new_uuid()}}).status == 409:
            details = "Cinder does not take Kilonova for a service, and would refuse to detach volumes."
            raise Problem(details, service_token_roles("cinder"))
        return self._volume

    def boot(self) -> str:
        image = self.resources.image(self._wishes.image)
        flavor = self.resources.flavor(self._wishes.flavor, image)
        root = {"source_type": "image", "destination_type": "local", "uuid": image["id"], "boot_index": 0}
        volume = {"source_type": "volume", "destination_type": "volume", "uuid": self._volume, "boot_index": -1}
        self._server = self.resources.create(
            "server",
            imageRef=image["id"],
            flavorRef=flavor["id"],
            networks=[{"port": self._port}],
            block_device_mapping_v2=[root, volume] if self._volume else [root],
        )
        server = self.resources.settled("server", self._server, "BUILD")
        if server["status"] != "ACTIVE":
            reason = server.get("fault", {}).get("message", "")
            details = f"The server is in status {server['status']}. {reason}".strip()
            raise Problem(details, self._cause(reason))
        if self._volume and self.resources.settled("volume", self._volume, "attaching")["status"] != "in-use":
            raise Problem("The server runs, but Cinder does not show its volume as in use.")
        return f"ACTIVE on {server.get('OS-EXT-SRV-ATTR:host')}, from {image['name']} with {flavor['name']}"

    def _cause(self, reason: str) -> str | None:
        if _PLUGGED in reason or (not reason and any(self._waits_for_plugging())):
            return f"Neutron's agent on the host, or {_EVENTS.format('status')}"
        if "No valid host" in reason:
            return "--flavor; `kilonova simulate` tells why no host fits"
        if "bound" in reason:
            return "[DEFAULT] host of the agent, and Neutron's agent on that host"
        return "libvirt's secret for Ceph on the host" if "ecret not found" in reason else None

    def events(self) -> str:
        """Check that Neutron's network-changed and network-vif-plugged events reach Kilonova.

        Only an event makes Kilonova show a port's new address at once, or stop waiting for a port before it polls
        Neutron.
        """
        if not self._new_address_is_shown():
            raise Problem("Kilonova has not learnt of a port's new address: Neutron's events do not arrive.")
        if not self._conf.vif_plugging_timeout:
            return f"network-changed has arrived; {_PLUGGED} is not awaited"
        if (waited := max(self._waits_for_plugging(), default=0.0)) >= vif_plugging.POLL_S:
            details = f"The server has waited {waited:.0f} seconds for {_PLUGGED}. It is late, or is not sent."
            raise Caution(details, _EVENTS.format("status"))
        return f"{_PLUGGED} and network-changed have arrived"

    def _new_address_is_shown(self) -> bool:
        before = self.resources.show("port", self._port)["fixed_ips"]
        rest, path = self.resources.at("port", self._port)
        more = [*before, {"subnet_id": before[0]["subnet_id"]}]
        expected = {
            fixed_ip["ip_address"]
            for fixed_ip in rest.call("PUT", path, json={"port": {"fixed_ips": more}})["port"]["fixed_ips"]
        }

        def is_shown() -> bool:
            networks = self.resources.show("server", self._server)["addresses"].values()
            return expected <= {address["addr"] for addresses in networks for address in addresses}

        return bool(self.resources.until(is_shown, _EVENT_SECONDS))

    def _waits_for_plugging(self) -> Iterator[float]:
        """Yield the seconds of each wait for network-vif-plugged, from the timelines of the server's workflows."""
        for cell in self._cells:
            for row in journal_history.list_latest(cell, journal.get_tables(cell_schema.metadata), self._server, 5):
                log = state_machine.decode(row.log)
                for period in (*log.timeline, state_machine.build_period(log, "", "", now_ms())):
                    waits = period.activity.waits if period.activity else ()
                    end = period.start + period.milliseconds
                    yield from ((end - since) / 1000 for event, since in waits if event == _PLUGGED)
