"""Runs all checks of `kilonova doctor` in order, for a controller or a compute host."""

from __future__ import annotations

from contextlib import ExitStack
from typing import Any

from kilonova.clients.rest import RestClient
from kilonova.operate.doctor import (
    barbican,
    boot_test,
    boot_test_hosts,
    brokers,
    cells,
    databases,
    endpoints,
    fencing,
    network,
    options,
    users,
)
from kilonova.operate.doctor.host import libvirt_checks
from kilonova.operate.doctor.report import Finding, Report
from kilonova.operate.placement.status import Result
from kilonova.wiring.drivers import LIBVIRT
from kilonova.wiring.service_users import ServiceUsers

_USED_BY_AGENTS = ("placement", "glance")


def run_checks(report: Report, conf: Any, placement: Any, boot: boot_test.BootOptions | None) -> None:
    """Run all checks that apply to the configuration of a controller or a compute host.

    placement: Placement's configuration, if any.
    boot: the options of `--boot`; None creates no server.
    """
    controller = not _is_agent_config(conf)
    with ExitStack() as closing:
        options.check_files(report, conf, is_agent=not controller)
        if controller:
            options.check_secrets(report, conf)
        region = cells.check(report, closing, conf) if controller else None
        if placement is not None:
            databases.check_placement(report, closing, placement)
            users.check_user(report, placement, ServiceUsers(placement), users.AUTHTOKEN, ("service",), " of placement")
        brokers.check(report, closing, conf, region)
        service_users = ServiceUsers(conf)
        used = [service.name for service in endpoints.SERVICES] if controller else _USED_BY_AGENTS
        logged_in = users.check(report, conf, service_users, used)
        clients = endpoints.check(report, conf, service_users, logged_in, used)
        if region and "neutron" in clients:
            network.check(report, conf, clients["neutron"], region.hosts)
        if region and region.api:
            fencing.check(report, conf, region.api, region)
        if not controller and conf.compute_driver == LIBVIRT:
            barbican.check(report, conf, service_users, logged_in)
            libvirt_checks.check(report, conf)
        if boot is None:
            return
        if region is None:
            report.add(Finding("boot", Result.FAILURE, "This needs the databases.", "--config-file of a controller"))
        elif report.result == Result.FAILURE:
            report.add(Finding("boot", Result.FAILURE, "It was not tried.", "Correct the other failures first"))
        elif boot.hosts:
            boot_test_hosts.check(report, conf, _use_same_user(service_users, clients), region, boot)
        else:
            boot_test.check(report, conf, _use_same_user(service_users, clients), region.databases, boot)


def _is_agent_config(conf: Any) -> bool:
    """Return whether this is a compute host's configuration: it has a driver and no API database."""
    simulates = any(conf.get_location(name, "simulated").location.is_user_controlled for name in conf.simulated)
    return bool(conf.compute_driver or simulates) and not conf.api_database.connection


def _use_same_user(service_users: ServiceUsers, clients: dict[str, RestClient]) -> dict[str, RestClient]:
    """Return copies of the clients that all use the Neutron user's tokens, which are renewed in a long test.

    The test server, its port and its volume must belong to one project, but the option groups may have different users.
    """
    return {name: rest.as_caller(service_users.get_tokens("neutron")) for name, rest in clients.items()}
