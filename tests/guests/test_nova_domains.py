"""Compares the domain XML with what Nova 34's libvirt driver generates, after libvirt has completed both."""

import re
from pathlib import Path

import pytest

from kilonova.virt.libvirt.host.connection import Connection
from tests.guests.nova_domains import compare
from tests.guests.nova_domains.cases import CASES
from tests.guests.nova_domains.known_differences import IN_THE_GUEST, ON_THE_HOST
from tests.support.manual import list_row_titles

MANUAL = Path(__file__).parents[2] / "docs/compatibility/nova.md"
KNOWN = ON_THE_HOST | IN_THE_GUEST


@pytest.fixture(scope="module")
def differences(libvirtd):
    connection = Connection(libvirtd("one").uri).get()
    return {name: compare.compare(connection, name) for name in CASES}


def find_reason(case, line):
    return next(
        (key for key, (cases, lines) in KNOWN.items() if re.fullmatch(cases, case) and re.fullmatch(lines, line)), None
    )


@pytest.mark.parametrize("case", CASES)
def test_a_domain_differs_from_novas_only_in_known_ways(differences, case):
    assert [line for line in differences[case] if find_reason(case, line) is None] == []


def test_each_known_difference_occurs_and_the_manual_has_those_that_guests_see(differences):
    assert {find_reason(case, line) for case, lines in differences.items() for line in lines} - {None} == set(KNOWN)
    assert list_row_titles(MANUAL, "Guest hardware") == {"Topic", *IN_THE_GUEST}
