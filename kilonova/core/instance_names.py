"""The names that `[DEFAULT] instance_name_template` gives to servers."""

from __future__ import annotations

from typing import Any, Final

FIELDS: Final = ("id", "uuid", "hostname", "display_name")
"""The attributes of a server that a template may name, as in `%(uuid)s`."""


def format_instance_name(template: str, server: Any) -> str:
    """Return a server's instance name. A template without named fields gets its id.

    Raises KeyError, TypeError or ValueError for an invalid template.
    """
    return template % ({name: getattr(server, name) for name in FIELDS} if "%(" in template else server.id)
