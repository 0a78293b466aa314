"""Kilonova: an OpenStack-compatible compute control plane."""

import sys
from importlib.machinery import ModuleSpec

__version__ = "0.4.0"


class _MovedModuleFinder:
    """An import hook that keeps the old names of moved modules importable (see `core.aliases`).

    It is the last entry of `sys.meta_path`.
    """

    def find_spec(self, name: str, _path: object = None, _target: object = None) -> ModuleSpec | None:
        if not name.startswith("kilonova."):
            return None
        from kilonova.core.aliases import find_moved_module

        return find_moved_module(name)


sys.meta_path.append(_MovedModuleFinder())
