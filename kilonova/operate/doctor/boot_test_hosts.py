"""`kilonova doctor --hosts`: boots a test server on each host, attaches a volume, migrates it, and cleans up.

Each server migrates live to the next host, and cold back to its own. So with two migrations for each host, every host
is a source and a destination of both kinds.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from kilonova.cells import registry
from kilonova.clients.rest import RestClient
from kilonova.core import clock
from kilonova.operate.doctor import boot_test
from kilonova.operate.doctor.boot_test import BootOptions, BootTest
from kilonova.operate.doctor.boot_test_actions import ServerActions
from kilonova.operate.doctor.boot_test_resources import BootTestResources
from kilonova.operate.doctor.cells import RegionInfo, format_names
from kilonova.operate.doctor.report import CheckFailed, Finding, Report, run_check
from kilonova.operate.placement.status import Result

_LIVE: Final = "live migration"
_COLD: Final = "cold migration"
_VOLUME_FIX: Final = "--volume-type, the log of Cinder, or `kilonova doctor` on the host"
_STEPS: Final = {
    "boot": boot_test.LOGS,
    "attach": _VOLUME_FIX,
    _LIVE: "[libvirt] cpu_mode, cpu_models and live_migration_scheme of both hosts, or the logs of their agents",
    _COLD: "SSH between both hosts as the agent's user, or the logs of their agents",
    "detach": f"--image, whose operating system must boot and release the disk; {_VOLUME_FIX}",
    "delete": boot_test.BY_HAND,
}
"""The steps for each host, with their fixes."""


def check(
    report: Report, conf: Any, clients: Mapping[str, RestClient], region: RegionInfo, options: BootOptions
) -> None:
    """Run the steps for one host after the other. Always deletes the created resources, even if interrupted."""
    hosts, resources = options.hosts, BootTestResources(clients, options.seconds)
    if not report.check("boot: hosts", "--hosts", partial(_check_hosts, clients["compute"], region, hosts)):
        return
    try:
        if not boot_test.prepare(report, resources, options):
            return
        report.table = {host: dict.fromkeys(_STEPS, "not tried") for host in hosts}
        for host, following in zip(hosts, (*hosts[1:], hosts[0]), strict=True):
            _HostTest(report, conf, BootTest(conf, resources, region.databases, options), host, following).run()
    finally:
        boot_test.remove_resources(report, resources)


def _check_hosts(compute: RestClient, region: RegionInfo, hosts: Sequence[str]) -> str:
    assert region.api is not None
    services = {row["host"]: row for row in compute.get("/os-services?binary=nova-compute", version="2.53")["services"]}
    cells = {host: (name or uuid, uuid) for name, uuid, host in registry.list_hosts(region.api)}
    disabled_cells = {cell.uuid for cell in region.cells if cell.disabled}
    obstacles: tuple[tuple[str, Callable[[str], bool], str], ...] = (
        ("named more than once", lambda host: hosts.count(host) > 1, "name each host once"),
        ("unknown", lambda host: host not in services, "`openstack compute service list` shows the names"),
        ("in no cell yet", lambda host: host not in cells, "kilonova cell discover_hosts"),
        ("down", lambda host: services[host].get("state") != "up", "start their agents, and do not force them down"),
        ("disabled", lambda host: services[host]["status"] != "enabled", "openstack compute service set --enable"),
        ("in a disabled cell", lambda host: cells[host][1] in disabled_cells, "kilonova cell update_cell --enable"),
    )
    for state, applies, fix in obstacles:
        if affected := list(filter(applies, dict.fromkeys(hosts))):
            raise CheckFailed(f"These hosts are {state}: {format_names(affected)}.", f"--hosts, or: {fix}")
    if len({cells[host] for host in hosts}) > 1:
        places = ", ".join(f"{host} in {cells[host][0]}" for host in hosts)
        raise CheckFailed(f"The hosts are in different cells: {places}.", "--hosts; test each cell on its own")
    return f"{format_names(hosts)}: up and enabled in {cells[hosts[0]][0]}"


class _HostTest:
    """The steps for one host. following: the destination of the live migration; the host itself if it is alone."""

    def __init__(self, report: Report, conf: Any, test: BootTest, host: str, following: str) -> None:
        self._report, self._conf, self._test, self._host, self._following = report, conf, test, host, following
        self._actions = ServerActions(test)

    def run(self) -> None:
        resources = self._test.resources
        earlier = len(resources.created)
        if self._run_step("boot", self._boot):
            if all(finding.check != boot_test.EVENTS_CHECK[0] for finding in self._report.findings):
                self._report.add(run_check(*boot_test.EVENTS_CHECK, self._test.check_events))
            self._use_server()
        self._run_step("delete", lambda: resources.remove(earlier) or "nothing was created")

    def _use_server(self) -> None:
        """Run the steps between boot and delete. After a failure, go on if the server still runs."""
        actions, has_cinder = self._actions, "cinder" in self._test.resources.clients
        no_volume = None if has_cinder else "there is no Cinder"
        alone = "only one host is chosen" if self._following == self._host else None
        for step, probe, unneeded in (
            ("attach", self._attach, no_volume),
            (_LIVE, partial(actions.migrate_live, self._following), alone),
            (_COLD, self._migrate_cold, alone),
            ("detach", actions.detach, no_volume),
        ):
            if unneeded:
                self._report.table[self._host][step] = "skipped"
                self._report.add(Finding(f"{self._host}: {step}", Result.SUCCESS, f"skipped, because {unneeded}"))
            elif (
                (step != "detach" or actions.is_attached) and not self._run_step(step, probe) and not actions.is_idle()
            ):
                return

    def _run_step(self, step: str, probe: Callable[[], str]) -> bool:
        row, started = self._report.table[self._host], clock.monotonic()
        row[step] = "interrupted"
        finding = run_check(f"{self._host}: {step}", _STEPS[step], probe)
        row[step] = f"{finding.result.name.lower()} {clock.monotonic() - started:.1f} s"
        return self._report.add(finding)

    def _boot(self) -> str:
        self._test.create_port()
        details = self._test.boot(self._host)
        self._actions.require_on(self._host)
        return details

    def _attach(self) -> str:
        zone = None if self._conf.cinder.cross_az_attach else self._actions.show()["OS-EXT-AZ:availability_zone"]
        self._test.add_volume(zone)
        return self._actions.attach()

    def _migrate_cold(self) -> str:
        """Migrate back, or to the following host if the live migration has failed."""
        return self._actions.migrate_cold(self._following if self._actions.get_host() == self._host else self._host)
