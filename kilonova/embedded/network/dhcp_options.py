"""The extra DHCP options of ports. An update changes the options that it names, and keeps the others."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import errors, field_types
from kilonova.http.fields import Field, Obj

_MAX_OPTIONS: Final = 100
_MAY_BE_BLANK: Final = ("router", "classless-static-route")
OPTIONS: Final = field_types.List(
    Obj(
        Field("opt_name", field_types.text(64), required=True),
        Field("opt_value", field_types.text(null=True), required=True),
        Field("ip_version", field_types.IP_VERSION),
    ),
    _MAX_OPTIONS,
)


def merge(current: Sequence[Row], requested: Sequence[Row]) -> list[Row]:
    """Return a port's options after a request; an option without a value is removed.

    Raises InvalidInput for a blank option, one of several lines, or if there would be too many.
    """
    for name, value in ((option["opt_name"], option["opt_value"]) for option in requested):
        is_blank = value is not None and not value.strip() and name not in _MAY_BE_BLANK
        if is_blank or not name.strip() or len(f"{name} {value}.".splitlines()) > 1:
            raise errors.InvalidInput(
                reason="the name and the value of an extra DHCP option need one line of text each"
            )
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
