"""Helpers for settings classes: frozen dataclasses whose fields take defaults and values from options."""

from __future__ import annotations

import dataclasses
from typing import Any, TypeVar

from kilonova.conf.load import APPLICATIONS

Settings = TypeVar("Settings")


def option(path: str, *, application: str = "compute", **overrides: Any) -> Any:
    """Declare a dataclass field that is filled from the option `path` (`group.name`) and has its default.

    overrides: arguments of `dataclasses.field`. Pass `default` if the option's own default depends on the host or on
    other options.
    """
    arguments: dict[str, Any] = {"default": get_default(path, application=application), **overrides}
    return dataclasses.field(**arguments, metadata={"option": path.split(".")})


def get_default(path: str, *, application: str = "compute") -> Any:
    """Return the default of the option `group.name`; a list is returned as a tuple."""
    group, name = path.split(".")
    (declared,) = (row for row in APPLICATIONS[application][group] if row.dest == name)
    return _freeze(declared.default)


def read_settings(cls: type[Settings], conf: Any, /, **computed: Any) -> Settings:
    """Create a settings dataclass from a loaded configuration. Unset options keep the field's default.

    computed: values for the fields that do not simply copy an option.
    """
    values = {}
    for field in dataclasses.fields(cls):  # type: ignore[arg-type]  # a TypeVar cannot be bound to dataclasses
        if source := field.metadata.get("option"):
            group, name = source
            if (value := getattr(conf if group == "DEFAULT" else getattr(conf, group), name)) is not None:
                values[field.name] = _freeze(value)
    return cls(**values | computed)


def _freeze(value: Any) -> Any:
    return tuple(value) if isinstance(value, list) else value
