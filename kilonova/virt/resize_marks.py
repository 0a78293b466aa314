"""The driver protocol for the marks of a resized guest's versions. The rules of `virt.driver` apply to it too."""

from __future__ import annotations

from typing import Protocol, runtime_checkable


@runtime_checkable
class ResizeMarks(Protocol):
    """Driver protocol that keeps a confirmation from deleting the original guest of a resize that has ended."""

    def mark(self, host: str, server: str) -> str:
        """Return the mark (`bus.guest.format_mark`) of the host's active guest; empty if it has none, or no guest."""
        ...

    def keep_original(self, host: str, server: str, migration: str) -> None:
        """Change the mark of the active guest from original to kept. Does nothing if it has another mark.

        `ColdMigration.discard` deletes no guest with that mark. `activate` still accepts it as the original.
        """
        ...
