"""The owners of hosts and servers while Kilonova shares a cloud with Nova. Kilonova's own have the owner None."""

from __future__ import annotations

from typing import Final

from kilonova.core.errors import Conflict

NOVA: Final = "nova"
"""Kilonova's rows are only a copy."""

ARRIVING: Final = "arriving"
"""A host is Kilonova's, and waits for its agent."""

LEAVING: Final = "leaving"
"""A host or a server is Kilonova's, and is being handed back. The server no longer changes."""


class NotOwned(Conflict):
    """Kilonova was asked to act on a host or a server that is not, or not yet or no longer, its own."""

    code, message = "not_owned", "{subject} belongs to Nova, or is being handed over."
