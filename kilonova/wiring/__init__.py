"""Dependency injection: assembles each service process from its components.

Only this package and `all_in_one` decide whether a component is real, embedded, local or remote. There is one module
per process, so that each process imports only the code that it runs.
"""

from importlib import import_module
from typing import Any

_MOVED = {"Cloud": "kilonova.wiring.process_components", "all_in_one": "kilonova.all_in_one.up_process"}


def __getattr__(name: str) -> Any:
    """Resolve the names that this package had up to release 0.2.0."""
    if name not in _MOVED:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}", name=name)
    return getattr(import_module(_MOVED[name]), name)
