"""The reconciler that converges the rootless namespace's links, rules and daemons to a desired topology."""

from __future__ import annotations

import logging
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import field, replace
from typing import Final

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.embedded.network.dataplane import (
    bridge_rules,
    device_names,
    dhcp,
    external_gateway,
    fwmark_routing,
    ip_links,
    network_namespace,
    router_namespace,
)
from kilonova.embedded.network.dataplane.ip_links import IpRecord, Link, Namespace
from kilonova.embedded.network.dataplane.model import Network, Topology
from kilonova.embedded.network.dataplane.ruleset import Ruleset
from kilonova.rootless.client import RootlessNamespace

LOG = logging.getLogger(__name__)

_SET_SYSCTLS: Final = (
    "cd /proc/sys/net; while read keys to; do for f in $keys; do [ ! -e $f ] || echo $to >$f; done; done"
)


@dataclass
class ReconcileResult:
    """The outcome of one reconciliation pass.

    taps: the working tap devices by port id.
    cables: for each network with a working namespace, its veth's ifindex, which changes when the namespace is
        recreated.
    failures: error messages by network id, router id or component name.
    """

    taps: dict[str, list[str]] = field(default_factory=dict)
    cables: dict[str, int] = field(default_factory=dict)
    failures: dict[str, str] = field(default_factory=dict)

    @contextmanager
    def attempt(self, what: str) -> Iterator[None]:
        """Catch an OSError from the `with` block and record it as a failure.

        what: the network id, router id or component name to record it under.
        """
        try:
            yield
        except OSError as error:
            self.failures[what] = str(error)


class Reconciler:
    """The data plane reconciler for one rootless namespace.

    It caches the applied state only to skip work, and discovers existing objects by their names.
    """

    def __init__(self, rootless: RootlessNamespace) -> None:
        self._rootless = rootless
        self._outer = Ruleset(rootless, None)
        self._rulesets: dict[str, Ruleset] = {}
        self._built: dict[str, Namespace] = {}

    def reconcile(self, topology: Topology, *, thorough: bool) -> ReconcileResult:
        """Run one reconciliation pass and return its result.

        thorough: also inspect the namespaces and tables whose desired state is unchanged; required for the first pass.
        Raises OSError if the outer namespace cannot be read or firewalled.
        """
        result = ReconcileResult()
        if thorough:
            self._built.clear()
            self._outer.refresh()
            self._set_sysctls(None, ip_links.PLAIN_BRIDGES)
        guards = {
            "bridge guard": bridge_rules.GUARD,
            "inet edge": external_gateway.build_table(topology.networks, external_gateway.read_host_addresses()),
        }
        self._outer.write(guards)
        spaces = {network.id: network_namespace.describe(network) for network in topology.networks if network.ports}
        spaces |= {router.id: router_namespace.describe(router) for router in topology.routers}
        servers = {
            device_names.format_dhcp_daemon(net.id): line
            for net in topology.networks
            if (line := dhcp.build_command(net))
        }
        for daemon in self._rootless.list_daemons():
            if daemon.startswith(device_names.DHCP_PREFIX) and daemon not in servers:
                self._rootless.stop_daemon(daemon)
        seen = self._reconcile_outer_links(topology.networks, list(spaces.values()), result)
        for network in topology.networks:
            with result.attempt(network.id):
                self._reconcile_network(
                    network,
                    spaces.get(network.id),
                    servers.get(device_names.format_dhcp_daemon(network.id)),
                    seen,
                    result,
                )
        for router in topology.routers:  # after the bridges, which have to pass their announcements
            with result.attempt(router.id):
                self._reconcile_namespace(spaces[router.id])
        self._outer.keep_only([*guards, *(f"bridge {network.bridge}" for network in topology.networks)], "bridge")
        return result

    def _reconcile_outer_links(
        self, networks: Sequence[Network], spaces: list[Namespace], result: ReconcileResult
    ) -> dict[str, IpRecord]:
        """Create and delete namespaces, bridges and veth pairs, and return the outer namespace's links."""
        seen, listed = self._inspect(None, "netns list")
        existing = {entry["name"] for entry in listed if device_names.OUR_NAMESPACES.fullmatch(entry["name"])}
        working = (existing - self._find_incomplete(existing - self._built.keys())) & {space.name for space in spaces}
        new = [space for space in spaces if space.name not in working]
        desired = [Link(network.bridge, ip_links.BRIDGE) for network in networks]
        desired += [link for network in networks for link in external_gateway.build_links(network)]
        desired += [cable for space in spaces for cable in space.cables]
        retained = {link.name for link in desired} - {cable.name for space in new for cable in space.cables}
        stale = [name for name in seen if device_names.OUR_LINKS.fullmatch(name) and name not in retained]
        remaining = {name: link for name, link in seen.items() if name not in stale}
        intact = {space.name for space in spaces if all(cable.name in remaining for cable in space.cables)} & working
        self._built = {name: space for name, space in self._built.items() if name in intact}
        self._rulesets = {name: rules for name, rules in self._rulesets.items() if name in working}
        commands = [f"link del {name}" for name in stale] + [f"netns del {name}" for name in existing - working]
        commands += [f"netns add {space.name}" for space in new] + ip_links.build_link_commands(desired, remaining)
        with result.attempt("the outer namespace"):
            self._run_ip(None, commands)
        return self._inspect(None, "netns list")[0] if commands else seen

    def _find_incomplete(self, namespaces: set[str]) -> set[str]:
        """Return the namespaces that are only an empty file, left by an interrupted `ip netns add`."""
        files = [f"/run/netns/{name}" for name in namespaces]
        kinds = self._rootless.run(["stat", "--file-system", "--format=%T", *files]).splitlines() if files else []
        return {name for name, kind in zip(namespaces, kinds, strict=True) if kind == "tmpfs"}

    def _reconcile_network(
        self,
        network: Network,
        space: Namespace | None,
        server: list[str] | None,
        seen: dict[str, IpRecord],
        result: ReconcileResult,
    ) -> None:
        """Bring one network's bridge, namespace and DHCP server to their desired state.

        Traffic of new tap devices is allowed last, once their security groups and DHCP are ready.
        """
        taps = _find_taps(network, seen)
        if space is not None:
            self._reconcile_namespace(space)
            if server is not None:
                self._rootless.ensure_daemon(device_names.format_dhcp_daemon(network.id), server, netns=space.name)
            result.cables[network.id] = seen[space.cables[0].name]["ifindex"]
        self._outer.write({f"bridge {network.bridge}": bridge_rules.build_table(network, taps)})
        plugged = [Link(tap, master=network.bridge) for own in taps.values() for tap in own]
        self._run_ip(None, ip_links.build_link_commands(plugged, seen))  # a recreated bridge has lost its taps
        result.taps |= taps

    def _reconcile_namespace(self, space: Namespace) -> None:
        if self._built.get(space.name) == space:
            return
        rules = self._rulesets.setdefault(space.name, Ruleset(self._rootless, space.name))
        before = self._built.pop(space.name, None)
        if before is None:
            rules.refresh()
        rules.write(space.tables)
        rules.keep_only(list(space.tables))
        if before is None:
            self._set_sysctls(space.name, space.sysctls)
        if before is None or replace(before, tables=space.tables) != space:
            seen, routes = self._inspect(space.name, "route show table all")
            deletions, additions = ip_links.build_route_commands(space.routes, routes)
            self._run_ip(space.name, [*deletions, *ip_links.build_link_commands(space.links, seen), *additions])
            for version, marks in space.marks.items():
                existing_rules = json.loads(
                    self._rootless.run(["ip", f"-{version}", "-json", "rule"], netns=space.name)
                )
                self._run_ip(space.name, fwmark_routing.build_commands(version, marks, existing_rules), f"-{version}")
        self._built[space.name] = space

    def _inspect(self, netns: str | None, listing: str) -> tuple[dict[str, IpRecord], list[IpRecord]]:
        """Return a namespace's links by name, and the parsed output of the `ip` command `listing`."""
        output = self._rootless.run(["ip", "-json", "-batch", "-"], netns=netns, input=f"address show\n{listing}\n")
        seen, _, listed = output.strip().partition("\n")
        return {link["ifname"]: link for link in json.loads(seen)}, json.loads(listed or "[]")

    def _run_ip(self, netns: str | None, commands: Sequence[str], *options: str) -> None:
        """Run a batch of `ip` commands in a namespace, continuing after failures."""
        if commands:
            LOG.debug("In %s: ip %s", netns or "the outer namespace", "; ".join(commands))
            self._rootless.run(["ip", *options, "-force", "-batch", "-"], netns=netns, input="\n".join(commands) + "\n")

    def _set_sysctls(self, netns: str | None, values: Mapping[str, int]) -> None:
        lines = "".join(f"{key} {value}\n" for key, value in values.items())
        self._rootless.run(["sh", "-ec", _SET_SYSCTLS], netns=netns, input=lines)


def _find_taps(network: Network, seen: Mapping[str, IpRecord]) -> dict[str, list[str]]:
    """Return the existing tap devices of the network's enabled ports, by port id."""
    ports = {device_names.shorten(port.id): port.id for port in network.ports if port.up}
    taps: dict[str, list[str]] = {}
    for name in seen:
        if (tap := device_names.TAP.fullmatch(name)) and tap["port"] in ports:
            taps.setdefault(ports[tap["port"]], []).append(name)
    return taps
