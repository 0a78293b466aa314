"""Automatic discovery of a service's operations in the modules of a package."""

from __future__ import annotations

import pkgutil
from importlib import import_module
from types import ModuleType

from kilonova.http.operation import AnyOp


def collect_operations(package: ModuleType, *, besides: tuple[str, ...] = ()) -> tuple[AnyOp, ...]:
    """Collect the `OPS` of every module below a package.

    besides: modules to skip because they import the result. Modules are visited in name order, which does not affect
    routing.
    """
    ops: list[AnyOp] = []
    for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
        if module.name.removeprefix(f"{package.__name__}.") not in besides:
            ops.extend(getattr(import_module(module.name), "OPS", ()))
    return tuple(ops)
