"""Checks of Neutron: its extensions, and its agents on the compute hosts."""

from __future__ import annotations

from collections.abc import Collection
from functools import partial
from typing import Any, Final

from kilonova.clients import pagination
from kilonova.clients.network import HttpNetwork
from kilonova.clients.rest import RestClient
from kilonova.operate.doctor.cells import format_names
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report

_CORE_PLUGIN: Final = "[DEFAULT] core_plugin = ml2 in neutron.conf"
_EXTENSIONS: Final = (
    ("binding", CheckFailed, "connecting ports to hosts", _CORE_PLUGIN),
    ("quota_details", CheckFailed, "creating servers on a network", "[quotas] quota_driver in neutron.conf"),
    ("binding-extended", CheckWarning, "live migration", _CORE_PLUGIN),
    ("security-group", CheckWarning, "filtering traffic", "[securitygroup] enable_security_group in ml2_conf.ini"),
)
"""Extension alias, severity if missing, the feature that needs it, and the setting that enables it. Severest first."""


def check(report: Report, conf: Any, rest: RestClient, hosts: Collection[str]) -> None:
    """Check that Neutron has the required extensions and a live agent on each compute host.

    hosts: the compute hosts that must be able to bind ports.
    """
    present: set[str] = set()
    report.check("extensions of neutron", _CORE_PLUGIN, partial(_check_extensions, rest, present))
    if "agent" in present and hosts:
        fix = "[DEFAULT] host of Kilonova's agent must be the host of a running Neutron agent or OVN chassis"
        report.check("agents of neutron", fix, partial(_check_agents, conf, rest, hosts))


def _check_extensions(rest: RestClient, present: set[str]) -> str:
    present |= HttpNetwork(rest).list_extensions()
    for alias, problem, use, fix in _EXTENSIONS:
        if alias not in present:
            raise problem(f"It lacks the extension {alias}, which {use} needs.", fix)
    return ", ".join(row[0] for row in _EXTENSIONS)


def _check_agents(conf: Any, rest: RestClient, hosts: Collection[str]) -> str:
    agents = [agent for agent in pagination.read_all(rest.get, "/v2.0/agents", "agents") if agent["alive"]]
    if missing := sorted(set(hosts) - {agent["host"] for agent in agents}):
        raise CheckWarning(f"Neutron has no living agent on {format_names(missing)}, so it may not bind ports there.")
    with_metadata = any(
        "metadata" in agent["agent_type"].lower() or "Neutron agent" in agent["agent_type"] for agent in agents
    )
    if with_metadata and not conf.neutron.service_metadata_proxy:
        details = "Neutron has metadata agents, but the metadata service would not identify guests by their headers."
        raise CheckWarning(details, "[neutron] service_metadata_proxy")
    return f"alive on all {len(hosts)} hosts"
