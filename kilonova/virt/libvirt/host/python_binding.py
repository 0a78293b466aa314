"""The Python binding of libvirt: the one that the extra `libvirt` installs, or else the distribution's.

It is loaded at its first use, so every module of the driver can be imported on a machine without libvirt.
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
_loading = threading.Lock()

Domain = Any
"""A `virDomain`. The binding has no type annotations."""


def get_import_error() -> str | None:
    """Return a message with install instructions if the libvirt binding cannot be loaded, else None."""
    try:
        _load()
    except ImportError as error:
        return (
            f"The Python binding of libvirt cannot be loaded ({error}). Install the package python3-libvirt, or, for "
            "another Python than the distribution's, run: pip install libvirt-python"
        )
    return None


@cache
def _load() -> ModuleType:
    with _loading:
        if find_spec("libvirt") is None:
            _import_from_distribution("libvirtmod")
            _import_from_distribution("libvirt")
        module = import_module("libvirt")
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
    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # tools that inspect modules must not load it
            raise AttributeError(name)
        return getattr(_load(), name)


libvirt: Final[Any] = _Binding()
