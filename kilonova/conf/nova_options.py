"""Facts about the options of Nova 34 and its libraries: types, defaults, value syntax and deprecated names.

`tools/nova_options.py` generates `nova_options.json` from an installed Nova. An option's key is `group.name`.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from copy import copy
from pathlib import Path
from typing import Any, Final

from oslo_config import cfg, types

from kilonova.conf.applications import DECLARED

GENERATED: Final[Mapping[str, Mapping[str, Any]]] = json.loads(Path(__file__).with_suffix(".json").read_bytes())

FACTS: Final[Mapping[str, Mapping[str, Any]]] = {
    **GENERATED,
    # Placement reads the same options of oslo.db as Nova.
    **{f"placement_{key}": facts for key, facts in GENERATED.items() if key.startswith("database.")},
    # Nova registers these only at run time, or with an optional or older library.
    "neutron_tunnel.numa_nodes": {"type": "List", "default": []},
    "oslo_policy.enforce_scope": {"type": "Boolean", "default": True},
    "profiler.enabled": {"type": "Boolean", "default": False},
}

DEPRECATED_NAMES: Final[Mapping[str, str]] = {
    f"{group}.{name}": key
    for key, facts in FACTS.items()
    for group, name in facts.get("deprecated", ())
    if f"{group}.{name}" not in FACTS and f"{group}.{name}" not in DECLARED
}
"""The current key of an option, by its deprecated key."""


def add_deprecated_names(group: str, options: Iterable[cfg.Opt]) -> list[cfg.Opt]:
    """Return a group's options, replacing each renamed option with a copy that also accepts its old names."""
    result = []
    for option in options:
        if old_names := FACTS.get(f"{group}.{option.dest}", {}).get("deprecated"):
            option = copy(option)
            option.deprecated_opts = [cfg.DeprecatedOpt(name, section) for section, name in old_names]
        result.append(option)
    return result


def build_option(key: str) -> cfg.Opt:
    """Build an option that Kilonova does not declare, with Nova's type and default."""
    facts = FACTS[key]
    limits = {name: facts[name] for name in ("min", "max", "choices", "regex", "ignore_case") if name in facts}
    if facts["type"] not in ("String", "Integer"):
        limits = {name: limits[name] for name in ("min", "max") if name in limits}
    kind = getattr(types, facts["type"])(**limits)
    name, default = key.partition(".")[2], facts.get("default")
    if facts.get("multi"):
        return cfg.MultiOpt(name, item_type=kind, default=default)
    return cfg.Opt(name, type=kind, default=default)
