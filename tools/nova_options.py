"""Lists the configuration options of the installed Nova and of its libraries, as facts without help texts.

    .venv-interop/bin/python tools/nova_options.py > kilonova/conf/nova_options.json

It runs in Nova's environment, so it imports nothing of Kilonova.
"""

from __future__ import annotations

import json
from collections.abc import Iterator
from importlib.metadata import entry_points
from typing import Any

from oslo_config import cfg, types

NAMESPACES = (
    "nova.conf", "keystonemiddleware.auth_token", "os_brick", "os_vif", "oslo.concurrency", "oslo.config", "oslo.limit",
    "oslo.log", "oslo.messaging", "oslo.middleware", "oslo.policy", "oslo.privsep", "oslo.reports",
    "oslo.service.periodic_task", "oslo.service.service", "oslo.versionedobjects",
)  # fmt: skip
"""Entry points in `oslo.config.opts`: Nova's own, and those of the libraries whose options it registers."""

MACHINE_DEFAULTS = {
    "DEFAULT": ("host", "my_ip", "console_host", "pybasedir", "config_file", "config_dir"),
    "oslo_concurrency": ("lock_path",),
    "oslo_messaging_rabbit": ("hostname", "processname"),
}
"""Options whose defaults depend on the machine or the command line."""


def list_options() -> Iterator[tuple[str, cfg.Opt]]:
    """Yield each option with the name of its group."""
    for namespace in NAMESPACES:
        (entry,) = entry_points(group="oslo.config.opts", name=namespace)
        for group, options in entry.load()():
            name = getattr(group, "name", group) or "DEFAULT"
            if not name.startswith("sample_"):  # examples for oslo.config's sample generator
                yield from ((name, option) for option in options)


def _get_type_name(kind: Any) -> str:
    """Return the name of an oslo.config type. keystoneauth uses Python's types and functions instead."""
    if isinstance(kind, types.ConfigType):
        return type(kind).__name__
    return {int: "Integer", float: "Float", bool: "Boolean"}.get(kind, "String")


def describe(group: str, option: cfg.Opt) -> dict[str, Any]:
    """Return an option's type, default, value syntax and deprecated names. Facts that it lacks are left out."""
    regex = getattr(option.type, "regex", None)
    choices = getattr(option.type, "choices", None)
    old = [[old.group or group, (old.name or option.dest).replace("-", "_")] for old in option.deprecated_opts]
    facts = {
        "type": _get_type_name(option.type),
        "default": None if option.dest in MACHINE_DEFAULTS.get(group, ()) else option.default,
        "min": getattr(option.type, "min", None),
        "max": getattr(option.type, "max", None),
        "choices": list(choices) if choices else None,
        "regex": getattr(regex, "pattern", regex),
        "ignore_case": getattr(option.type, "ignore_case", False) or None,
        "multi": option.multi or None,
        "deprecated": [pair for pair in old if pair != [group, option.dest]] or None,
    }
    return {key: value for key, value in facts.items() if value is not None}


def main() -> None:
    """Print a JSON object with one line for each option, keyed by `group.name`."""
    rows: dict[str, dict[str, Any]] = {}
    for group, option in list_options():
        rows.setdefault(f"{group}.{option.dest}", describe(group, option))
    lines = (f"{json.dumps(key)}: {json.dumps(rows[key])}" for key in sorted(rows))
    print("{\n" + ",\n".join(lines) + "\n}")


if __name__ == "__main__":
    main()
