"""`kilonova aggregates audit|sync`: checks host aggregates for mistakes, or syncs them to Placement.

`audit` finds aggregate properties that no scheduler filter reads, and isolation rules that work in one direction only.
`sync` repairs the mirror of the aggregates in Placement (`aggregates_sync`).

The Compute API and Placement are read as an administrator, and the enabled filters come from the configuration file.
Exit code 0 without findings, 1 with findings, 2 if the aggregates could not be read.
"""

from __future__ import annotations

import argparse
import sys
from typing import Any

from kilonova.cmd.support import config_options, state_dir, table_output

_KINDS = ("dead-property", "host-in-no-aggregate", "wrong-key", "one-way-lock")


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the subcommands of `kilonova aggregates` to its argument parser."""
    config_options.add_options(parser)
    actions = parser.add_subparsers(dest="action", metavar="ACTION", required=True)
    audit = _add_action(actions, "audit", "check the metadata of host aggregates for mistakes")
    sync = _add_action(actions, "sync", "add the hosts of each host aggregate to its aggregate in Placement")
    sync.add_argument("--dry-run", action="store_true", help="show what would be done, and change nothing")
    add = audit.add_argument
    add("--ignore", choices=_KINDS, action="append", default=[], help="omit findings of this kind; repeatable")
    table_output.add_format_option(audit)


def _add_action(actions: Any, name: str, text: str) -> argparse.ArgumentParser:
    parser: argparse.ArgumentParser = actions.add_parser(name, help=text, description=text[0].upper() + text[1:] + ".")
    config_options.add_options(parser, inner=True)
    state_dir.configure(parser)
    parser.add_argument(
        "--os-cloud", metavar="NAME", help="an entry of clouds.yaml with an administrator's credentials"
    )
    parser.add_argument("--region", metavar="NAME", help="region of the endpoints (default: from credentials, or any)")
    return parser


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen action."""
    if arguments.action == "sync":
        from kilonova.cmd.operate import aggregates_sync

        return aggregates_sync.run(arguments)
    return _audit(arguments)


def _audit(arguments: argparse.Namespace) -> int:
    """Audit the host aggregates, print the findings and return the exit code."""
    from kilonova.cmd.support.operator_clients import open_cloud
    from kilonova.core.errors import KilonovaError
    from kilonova.operate import aggregate_audit

    try:
        conf = config_options.load(arguments)
        cloud = open_cloud(arguments, conf)
        if isinstance(cloud, str):
            return _report_failure(cloud)
        findings = aggregate_audit.audit(_read_cloud_state(cloud, conf))
    except KilonovaError as error:
        return _report_failure(error.text)
    rows = [(row.kind, row.subject, row.text) for row in findings if row.kind not in arguments.ignore]
    table_output.show(("Kind", "Subject", "Found"), rows, arguments.format, "Nothing is wrong with the aggregates.")
    return 1 if rows else 0


def _report_failure(text: str) -> int:
    print(f"kilonova: The aggregates could not be read: {text}", file=sys.stderr)
    return 2


def _read_cloud_state(cloud: Any, conf: Any) -> Any:
    from kilonova.clients.aggregates import HttpAggregates
    from kilonova.clients.rest import RemoteInvalid
    from kilonova.operate.aggregate_audit import Aggregate, CloudState, get_required_traits
    from kilonova.scheduler import settings

    compute = HttpAggregates(cloud.compute)
    rows = [Aggregate(row["name"], frozenset(row["hosts"]), row["metadata"]) for row in compute.list_aggregates()]
    nodes = compute.get_hosts_by_node()
    traits: dict[str, frozenset[str]] = {}
    for trait in get_required_traits(rows):
        try:
            providers = cloud.placement.list_providers(required=trait)
        except RemoteInvalid:  # no such trait: no host has it
            providers = []
        traits[trait] = frozenset(nodes[row["uuid"]] for row in providers if row["uuid"] in nodes)
    return CloudState(
        rows, frozenset(compute.list_hosts()), settings.from_conf(conf), compute.get_extra_specs_by_flavor(), traits
    )
