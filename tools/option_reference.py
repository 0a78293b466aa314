"""Renders the reference pages of Kilonova's options and of Nova's."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from typing import Any

from kilonova.conf.applications import APPLICATIONS, DECLARED
from kilonova.conf.config_files import format_key
from kilonova.conf.nova_options import DEPRECATED_NAMES, FACTS, GENERATED
from kilonova.conf.option_classes import HARMLESS, LIBRARIES, find_entry
from kilonova.conf.unsupported_options import KEYS, STOPPING, WARNING, Unsupported
from tools.markdown_tables import Row, render_table


def render_configuration() -> Iterator[str]:
    """Yield the lines of configuration.md: all configuration options."""
    yield "# Configuration"
    yield ""
    yield "Options of `kilonova.conf`, by group. Names and defaults are Nova's where the meaning is. Nova's other"
    yield "options are listed in [Options of Nova](nova-options.md)."
    for application, groups in APPLICATIONS.items():
        yield from ("", f"## {application.capitalize()}")
        for group, options in groups.items():
            yield from ("", f"### [{group}]", "")
            yield from render_table(("Option", "Type", "Default", "Meaning"), map(_format_option, options))


def _format_option(option: Any) -> Row:
    default = option.sample_default if option.sample_default is not None else option.default
    default = "" if default is None or default == [] else f"`{default}`" if default != "" else "empty"
    kind = str(option.type).split(" object")[0].strip("<").split("(")[0]
    choices = list(getattr(option.type, "choices", None) or ())
    meaning = option.help or ""
    if choices:
        meaning += " One of: " + ", ".join(f"`{choice}`" if choice else "empty" for choice in choices) + "."
    return f"`{option.name}`", kind.lower(), default, meaning


def render_nova_options() -> Iterator[str]:
    """Yield the lines of nova-options.md: what becomes of the options of Nova that Kilonova does not declare."""
    yield "# Options of Nova"
    yield ""
    yield "The options of Nova 34 besides those of the [configuration reference](configuration.md). See"
    yield "[Use a nova.conf](../deploy/nova-conf.md) for how to check a file, and how to keep an unsupported option."
    for title, rows in (("Options that stop a process", STOPPING), ("Options that cause a warning", WARNING)):
        yield from ("", f"## {title}", "")
        yield from render_table(("Option", "Accepted values", "Process", "In Kilonova"), map(_format_unsupported, rows))
    others = [key for key in sorted(GENERATED) if key not in DECLARED and key not in KEYS]
    for title, head, table in (("Harmless options", "Reason", HARMLESS), ("Read by libraries", "Library", LIBRARIES)):
        found = {key: find_entry(table, key) for key in others if table is HARMLESS or not find_entry(HARMLESS, key)}
        listed = ((entry, _format_keys(key for key in found if found[key] == entry)) for entry in table)
        yield from ("", f"## {title}", "", *render_table((head, "Options"), (row for row in listed if row[1])))
    yield from ("", "## Deprecated names", "")
    renamed = ((old, new) for old, new in sorted(DEPRECATED_NAMES.items()) if new in DECLARED or new in KEYS)
    yield from render_table(("Deprecated", "Current"), ([f"`{format_key(key)}`" for key in row] for row in renamed))


def _format_unsupported(row: Unsupported) -> Row:
    default = FACTS[row.key].get("default")
    default = str(default).lower() if isinstance(default, bool) else default
    accepted = row.accepted or ("unset" if default in (None, "", []) else f"`{default}`")
    accepted = f"`{','.join(default)}`" if not row.accepted and default and isinstance(default, list) else accepted
    return f"`{format_key(row.key)}`", accepted, ", ".join(row.processes), row.instead


def _format_keys(keys: Iterable[str]) -> str:
    groups = groupby((key.split(".") for key in keys), key=lambda pair: pair[0])
    return "<br>".join(f"`[{group}]` {', '.join(name for _, name in pairs)}" for group, pairs in groups)
