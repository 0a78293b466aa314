"""The path prefix below which a signed-in web UI calls the APIs: `/page/session/8774/compute/v2.1/servers`.

Browsers send a host's cookies to all its ports. The port in the path keeps the cookies of several clouds apart.
"""

from __future__ import annotations

import re
from typing import Final

PREFIX: Final = "/page/session/{port}"
_PATTERN: Final = re.compile("^" + PREFIX.format(port="[0-9]{1,5}") + "(?=/)")


def strip_session_prefix(path: str) -> str:
    """Return a path without the prefix of the web UI's session. Other paths are returned unchanged."""
    return _PATTERN.sub("", path)
