"""`kilonova aggregates sync`: mirrors the members of Nova's host aggregates to Placement's aggregates.

Normally a host is added to both at once; this command repairs cases in which the Placement call failed. It removes no
host. The exit codes are those of `nova-manage placement sync_aggregates`: 0 for success, 1 if a host has several nodes,
2 if the aggregates could not be read, 3 if Placement could not be changed, 5 if a host has no node, 6 if a node has no
resource provider.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from kilonova.clients.aggregates import HttpAggregates
from kilonova.clients.placement import Placement, ProviderConflict, ProviderNotFound
from kilonova.clients.rest import Doc
from kilonova.cmd.support import config_options
from kilonova.cmd.support.operator_clients import open_cloud
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError

DONE, SEVERAL_NODES, READ_FAILED, NOT_CHANGED, NO_NODE, NO_PROVIDER = 0, 1, 2, 3, 5, 6
_MAX_ATTEMPTS: Final = 4


@dataclass(frozen=True, slots=True)
class SyncResult:
    """The result of syncing one host of one aggregate: its exit code and the line to print."""

    code: int
    text: str


def run(arguments: argparse.Namespace) -> int:
    """Add all missing hosts to Placement's aggregates. Return the exit code of the first failure, or 0."""
    try:
        cloud = open_cloud(arguments, config_options.load(arguments))
        if isinstance(cloud, str):
            return _report_failure(cloud)
        compute = HttpAggregates(cloud.compute)
        nodes: dict[str, list[str]] = {}
        for provider, host in compute.get_hosts_by_node().items():
            nodes.setdefault(host, []).append(provider)
        code = DONE
        for step in sync(compute.list_aggregates(), nodes, cloud.placement, dry_run=arguments.dry_run):
            print(step.text, file=sys.stderr if step.code else sys.stdout)
            code = code or step.code
    except KilonovaError as error:
        return _report_failure(error.text)
    return code


def sync(
    aggregates: Iterable[Doc], nodes: Mapping[str, list[str]], placement: Placement, *, dry_run: bool
) -> Iterator[SyncResult]:
    """Add each host of the aggregates to its aggregate in Placement. nodes: resource providers by host."""
    for aggregate in aggregates:
        for host in sorted(aggregate["hosts"]):
            providers = nodes.get(host, [])
            if not providers:
                text = "has no compute node: start its agent, or remove the host from the aggregate."
                yield SyncResult(NO_NODE, f"{host} of aggregate {aggregate['name']} {text}")
            elif len(providers) > 1:
                yield SyncResult(SEVERAL_NODES, f"{host} of aggregate {aggregate['name']} has {len(providers)} nodes.")
            else:
                yield from _add_provider(placement, providers[0], aggregate, host, dry_run=dry_run)


def _add_provider(
    placement: Placement, provider: str, aggregate: Doc, host: str, *, dry_run: bool
) -> Iterator[SyncResult]:
    where = f"{host} in aggregate {aggregate['name']}"
    try:
        for _ in range(_MAX_ATTEMPTS):
            current, generation = placement.get_aggregates(provider)
            if aggregate["uuid"] in current:
                return
            if dry_run:
                yield SyncResult(DONE, f"Would put {where}.")
                return
            try:
                placement.set_aggregates(provider, {*current, aggregate["uuid"]}, generation)
            except ProviderConflict:  # concurrent update
                continue
            yield SyncResult(DONE, f"Put {where}.")
            return
        yield SyncResult(NOT_CHANGED, f"Putting {where} failed: its resource provider keeps changing. Try again.")
    except ProviderNotFound:
        yield SyncResult(NO_PROVIDER, f"Putting {where} failed: Placement has no resource provider {provider}.")
    except KilonovaError as error:
        yield SyncResult(NOT_CHANGED, f"Putting {where} failed: {error.text}")


def _report_failure(text: str) -> int:
    print(f"kilonova: The aggregates could not be read: {text}", file=sys.stderr)
    return READ_FAILED
