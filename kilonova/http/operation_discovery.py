"""Automatic discovery of a service's operations in the modules of a package."""

from __future__ import annotations

import pkgutil
from importlib import import_module
from types import ModuleType

from kilonova.http.operation import AnyOp


def collect_operations(package: ModuleType, *, besides: tuple[str, ...] = ()) -> tuple[AnyOp, ...]:
    """Collect the API operations that the modules below a package declare in their `OPS` variable.

    Modules are visited in name order, which does not affect routing.

    besides: modules to skip, such as those that themselves import the collected operations.
    """
    ops: list[AnyOp] = []
    for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
        if module.name.removeprefix(f"{package.__name__}.") not in besides:
            ops.extend(getattr(import_module(module.name), "OPS", ()))
    return tuple(ops)
