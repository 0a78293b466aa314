"""Counts the requests that Kilonova's clients send to other OpenStack services."""

from collections import Counter
from contextlib import contextmanager
from unittest import mock

from kilonova.clients.rest import RestClient

NEIGHBOURS = ("network", "volume", "placement")
"""The columns of the tables. tests/scenario/test_neighbour_requests.py also counts requests to Keystone and Glance."""


@contextmanager
def count_requests(counts: Counter, only=lambda: True):
    """Add the requests of the block to `counts`, by service. only: says whether the current request counts."""
    build = RestClient._build_headers

    def count(client, *arguments):
        counts[client.service] += only()
        return build(client, *arguments)

    with mock.patch.object(RestClient, "_build_headers", count):
        yield


def to_columns(counts):
    return tuple(counts[service] for service in NEIGHBOURS)
