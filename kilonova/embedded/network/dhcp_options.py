"""The extra DHCP options of ports. An update changes the options that it names, and keeps the others."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors, field_types
from kilonova.http.fields import Field, Obj

_MAX_OPTIONS: Final = 100
OPTIONS: Final = field_types.List(
    Obj(
        Field("opt_name", field_types.text(64), required=True),
        Field("opt_value", field_types.text(null=True)),
        Field("ip_version", field_types.IP_VERSION),
    ),
    _MAX_OPTIONS,
)


def merge(current: Sequence[Row], requested: Sequence[Row]) -> list[Row]:
    """Return a port's options after a request; an option without a value is removed.

    Raises InvalidInput if there would be too many.
    """
    values = {
        (option["opt_name"], int(option.get("ip_version", 4))): option.get("opt_value")
        for option in (*current, *requested)
    }
    options = [
        {"opt_name": name, "opt_value": value, "ip_version": version}
        for (name, version), value in values.items()
        if value is not None
    ]
    if len(options) > _MAX_OPTIONS:
        raise errors.InvalidInput(reason=f"a port has at most {_MAX_OPTIONS} extra DHCP options")
    return options
