"""Parsers of the values of options of `kilonova up`. Each raises ArgumentTypeError for argparse."""

from __future__ import annotations

import argparse
from ipaddress import IPv4Network, ip_network

from kilonova.conf.all_in_one import MAX_SEED


def parse_port(text: str) -> int:
    """Parse a port number, which may be 0."""
    if not text.isdecimal() or int(text) > 65535:
        raise argparse.ArgumentTypeError(f"{text} is not a port (0 to 65535)")
    return int(text)


def parse_host_count(text: str) -> int:
    """Parse a number of hypervisors."""
    if not text.isdecimal() or not 1 <= int(text) <= 100_000:
        raise argparse.ArgumentTypeError(f"{text} is not a number of hypervisors (1 to 100000)")
    return int(text)


def parse_seed(text: str) -> int:
    """Parse a random seed."""
    if not text.isdecimal() or int(text) > MAX_SEED:
        raise argparse.ArgumentTypeError(f"{text} is not a seed (a whole number from 0 to {MAX_SEED})")
    return int(text)


def parse_network(text: str) -> str:
    """Parse an IPv4 address range."""
    try:
        network = ip_network(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text} is not a network: {error}") from error
    if not isinstance(network, IPv4Network) or network.prefixlen > 28:
        raise argparse.ArgumentTypeError(f"{text} is not an IPv4 network of at least 16 addresses")
    return str(network)


def parse_password(text: str) -> str:
    """Parse a password."""
    if not text or not text.isprintable() or len(text) > 128:
        raise argparse.ArgumentTypeError("a password has 1 to 128 printable characters")
    return text
