"""Former names of the public API, which keep working for code that was written for an earlier release.

Moved modules are found by an import hook. A module with renamed members ends with `aliases.install(globals())`. Former
names are resolved when they are first used, and type checkers do not see them, so Kilonova's own code cannot use them.
"""

from __future__ import annotations

import importlib
import sys
from collections.abc import Mapping
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Final

MOVED_MODULES: Final[Mapping[str, str]] = {
    "kilonova.core.group_policy": "kilonova.core.scheduling.group_policy",
    "kilonova.core.host_fit": "kilonova.core.scheduling.host_fit",
    "kilonova.core.request_spec": "kilonova.core.scheduling.request_spec",
    "kilonova.virt.simulated_settings": "kilonova.virt.simulated.settings",
}
"""Maps the former name of each moved public module to its current name."""

ALIASES: Final[Mapping[str, Mapping[str, str]]] = {
    "kilonova.bus.consoles": {"ConsoleOf": "GetConsoleAddress"},
    "kilonova.bus.live_migration": {
        "Land": "PostLiveMigrationAtDestination",
        "Offer": "PreLiveMigration",
        "Steer": "ControlLiveMigration",
        "Withdraw": "CleanupLiveMigration",
    },
    "kilonova.core.host_fit": {
        "NO_WISHES": "NO_HARDWARE",
        "Room": "FreeHardware",
        "Wanted": "HardwareRequest",
        "wanted_of": "hardware_request",
    },
    "kilonova.core.scheduling": {
        "BoardBusy": "kilonova.core.scheduling.errors:EligibilityBusy",
        "NoValidHost": "kilonova.core.scheduling.errors:NoValidHost",
        "PluginBroken": "kilonova.core.scheduling.errors:PluginBroken",
        "RequestFilterFailed": "kilonova.core.scheduling.errors:RequestFilterFailed",
        "UnknownAggregate": "kilonova.core.scheduling.errors:UnknownAggregate",
        "UnknownPlugin": "kilonova.core.scheduling.errors:UnknownPlugin",
        "UnsupportedPolicy": "kilonova.core.scheduling.errors:UnsupportedPolicy",
    },
    "kilonova.scheduler.aggregate_values": {
        "by_aggregates": "cached_by_aggregates",
        "override": "kilonova.scheduler.compatibility:override",
    },
    "kilonova.scheduler.guest_features": {"wants": "is_enabled"},
    "kilonova.scheduler.host_state": {
        "Consumed": "UnreportedClaims",
        "Snapshot": "HostSnapshot",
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
    "kilonova.virt.conformance": {"Bench": "DriverHarness", "NotTried": "Skipped"},
    "kilonova.virt.driver": {
        "Growing": "VolumeExtend",
        "HypervisorSilent": "HypervisorUnreachable",
        "Insight": "GuestDiagnostics",
        "Moving": "ColdMigration",
        "Swapping": "VolumeSwap",
    },
    "kilonova.virt.host": {"Held": "DedicatedResources"},
    "kilonova.virt.simulated": {"SimulatedDriver": "kilonova.virt.simulated.driver:SimulatedDriver"},
}
"""Per released module, maps former names to current names: a name in the same module, or `module:name`."""


def install(namespace: dict[str, Any]) -> None:
    """Make the former names of a module available in it.

    namespace: the module's `globals()`.
    """
    module = namespace["__name__"]
    released_as = next((old for old, new in MOVED_MODULES.items() if new == module), module)
    former = ALIASES[released_as]

    def resolve(name: str) -> Any:
        if name not in former:
            raise AttributeError(f"module {module!r} has no attribute {name!r}", name=name)
        source, _, member = former[name].rpartition(":")
        namespace[name] = getattr(importlib.import_module(source or module), member)
        return namespace[name]

    namespace["__getattr__"] = resolve


def find_moved_module(name: str) -> ModuleSpec | None:
    """Return the import specification for the former name of a module, or None for any other name."""
    return ModuleSpec(name, _MovedModuleLoader()) if name in MOVED_MODULES else None  # type: ignore[arg-type]


class _MovedModuleLoader:
    """An import loader that puts a moved module into `sys.modules` under its former name too."""

    def create_module(self, _spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = importlib.import_module(MOVED_MODULES[module.__name__])
