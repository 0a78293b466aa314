"""The Python bindings of libvirt and Ceph: those of the virtual environment, or else the distribution's.

Each is loaded at its first use, so every module of the driver can be imported on a machine without them.
"""

from __future__ import annotations

import sys
import threading
from functools import cache
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import find_spec, module_from_spec
from types import ModuleType
from typing import Any, Final

_PYTHON: Final = f"python{sys.version_info.major}.{sys.version_info.minor}"
_DISTRIBUTIONS: Final = (
    "/usr/lib/python3/dist-packages",
    f"/usr/lib64/{_PYTHON}/site-packages",
    f"/usr/lib/{_PYTHON}/site-packages",
)
_REQUIRES: Final = {"libvirt": ("libvirtmod",), "rbd": ("rados",)}
_loading = threading.Lock()

Domain = Any
"""A `virDomain`. The binding has no type annotations."""


def get_import_error() -> str | None:
    """Return a message with install instructions if the libvirt binding cannot be loaded, else None."""
    try:
        _load("libvirt")
    except ImportError as error:
        return (
            f"The Python binding of libvirt cannot be loaded ({error}). Install the package python3-libvirt, or, for "
            "another Python than the distribution's, run: pip install libvirt-python"
        )
    return None


@cache
def _load(name: str) -> ModuleType:
    with _loading:
        for needed in (*_REQUIRES.get(name, ()), name):
            if needed not in sys.modules and find_spec(needed) is None:
                _import_from_distribution(needed)
        module = import_module(name)
    if name == "libvirt":
        module.registerErrorHandler(lambda _context, _error: None, None)  # else each exception is printed as well
    return module


def _import_from_distribution(name: str) -> None:
    """Import one module, without showing the distribution's other packages to a virtual environment."""
    spec = PathFinder.find_spec(name, _DISTRIBUTIONS)
    if spec is None or spec.loader is None:
        raise ImportError(f"no module {name} for {_PYTHON}")
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    sys.modules[name] = module


class _Binding:
    def __init__(self, module: str) -> None:
        self._module = module

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # tools that inspect modules must not load it
            raise AttributeError(name)
        return getattr(_load(self._module), name)


libvirt: Final[Any] = _Binding("libvirt")
rados: Final[Any] = _Binding("rados")
rbd: Final[Any] = _Binding("rbd")
