"""Normalization of message broker addresses (`transport_url`), so that two URLs can be compared."""

from __future__ import annotations

BrokerLocation = tuple[frozenset[str], str]


def parse_location(url: str) -> BrokerLocation:
    """Return the brokers and the virtual host of a transport URL, ignoring credentials and broker order."""
    rest = url.partition("://")[2].partition("?")[0]
    hosts, _, virtual_host = rest.partition("/")
    brokers = (host.rpartition("@")[2].lower() for host in hosts.split(","))
    return frozenset(host if _has_port(host) else f"{host}:5672" for host in brokers), virtual_host


def _has_port(host: str) -> bool:
    return host.rpartition("]")[2].count(":") == 1
