"""Names of disks."""

from __future__ import annotations

from itertools import islice

from kilonova.compute.servers.storage.device_names import iter_free


def test_names_do_not_end_with_the_alphabet() -> None:
    names = list(islice(iter_free({"/dev/vda", "/dev/vdc", None}), 27))
    assert (names[0], names[1], names[-3:]) == ("/dev/vdb", "/dev/vdd", ["/dev/vdaa", "/dev/vdab", "/dev/vdac"])
