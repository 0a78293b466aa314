"""Fixtures: an empty rootless namespace for each test module, and libvirt daemons in it."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import pytest

from kilonova.rootless import libvirtd as daemons
from kilonova.rootless.client import RootlessNamespace


@pytest.fixture(scope="module")
def rootless(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RootlessNamespace]:
    made = RootlessNamespace(tmp_path_factory.mktemp("state") / "yard")
    try:
        yield made.open()
    finally:
        made.destroy()


@pytest.fixture(scope="module")
def libvirtd(rootless: RootlessNamespace) -> Callable[[str], daemons.Libvirtd]:
    """Starts the daemon of a host. Hosts are numbered from 1, in the order of their first use."""
    numbers: dict[str, int] = {}

    def start(name: str) -> daemons.Libvirtd:
        number = numbers.setdefault(name, len(numbers) + 1)
        return daemons.start(rootless, name, number, rootless.directory.parent / "hosts" / name)

    return start
