"""`errors.txt` has every error that Kilonova declares. `tests/provoked.py` checks that tests provoke them."""

from __future__ import annotations

import importlib
import pkgutil
from collections.abc import Iterator

import kilonova
from kilonova.core.errors import KINDS, KilonovaError
from tests import provoked
from tests.support import tables


def modules() -> Iterator[str]:
    """Every module of the package, without the scripts that only Alembic can import, and the one that needs privsep."""
    for module in pkgutil.walk_packages(kilonova.__path__, "kilonova."):
        if ".migrations" not in module.name and not module.name.endswith(".privileged.entrypoints"):
            yield module.name


def below(kind: type[KilonovaError]) -> Iterator[type[KilonovaError]]:
    for child in kind.__subclasses__():
        yield child
        yield from below(child)


def test_no_error_has_changed() -> None:
    for name in modules():
        importlib.import_module(name)
    declared = {
        provoked.name_of(kind): [str(kind.status), kind.code, *repr(kind.message).split(" | ")]
        for kind in below(KilonovaError)
        if kind.__module__.startswith("kilonova.") and kind not in KINDS
    }
    if tables.WRITE:
        tables.write_table(provoked.TABLE, declared)
    assert declared == tables.read_table(provoked.TABLE), f"The errors differ from errors.txt. {tables.ADVICE}"
    assert (provoked.UNREACHABLE.keys() | provoked.LAST_TIER) - declared.keys() == set()
