"""Former names of the public API, which keep working for code that was written for an earlier release.

A module with former names ends with `aliases.install(globals())`. They are resolved when they are first used, and type
checkers do not see them, so Kilonova's own code cannot use them.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Mapping
from typing import Any, Final

ALIASES: Final[Mapping[str, Mapping[str, str]]] = {
    "kilonova.core.host_fit": {
        "NO_WISHES": "NO_HARDWARE",
        "Wanted": "HardwareRequest",
        "wanted_of": "hardware_request",
    },
    "kilonova.scheduler.aggregate_values": {
        "by_aggregates": "cached_by_aggregates",
        "override": "kilonova.scheduler.compatibility:override",
    },
    "kilonova.scheduler.guest_features": {"wants": "is_enabled"},
    "kilonova.scheduler.host_state": {
        "Consumed": "UnreportedClaims",
        "fit_on": "fit_guest",
        "names": "host_names",
        "room_of": "read_room",
        "shift": "add_servers",
        "states_of": "kilonova.scheduler.compatibility:states_of",
    },
    "kilonova.scheduler.request": {
        "Group": "kilonova.scheduler.compatibility:Group",
        "Surroundings": "SchedulingContext",
    },
    "kilonova.scheduler.topology": {"wanted_by": "requested_hardware"},
}
"""By module, each former name with what it stands for: a name in the same module, or `module:name`."""


def install(namespace: dict[str, Any]) -> None:
    """Make the former names of a module available in it. namespace: the module's `globals()`."""
    module = namespace["__name__"]
    former = ALIASES[module]

    def resolve(name: str) -> Any:
        if name not in former:
            raise AttributeError(f"module {module!r} has no attribute {name!r}", name=name)
        target = former[name]
        namespace[name] = pkgutil.resolve_name(target) if ":" in target else namespace[target]
        return namespace[name]

    namespace["__getattr__"] = resolve
