"""The resource tracker of a twin, whose providers are a copy of another cloud's and must stay as they are.

It changes only the trait of disabled hosts and, for the fault `host-full`, the reserved memory and disk.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from kilonova.agent.inventory import DISABLED, Provider
from kilonova.agent.resource_tracker import ResourceTracker
from kilonova.core import json
from kilonova.core.errors import NotFound
from kilonova.virt.host import HostState

_FILLED: Final = ("MEMORY_MB", "DISK_GB")


class CopiedProviderTracker(ResourceTracker):
    """A tracker that neither creates providers nor describes hardware. A desired inventory means a full host."""

    def _check_configuration(self) -> None:
        """Do nothing, because the options for hardware were derived from the hosts."""

    def _check(self, hosts: Sequence[str]) -> None:
        """Do nothing, because a provider that the other cloud lacks must be missing here too."""

    def _create_together(self) -> bool:
        return False

    def _build_provider(self, host: str, state: HostState, disabled: bool, used: frozenset[str]) -> Provider:
        identity, traits = self._inventory.identity(host), frozenset({DISABLED} if disabled else ())
        return Provider(identity.uuid, identity.node, {name: {} for name in _FILLED if state.full}, {}, traits)

    def _send_children(self, host: str, desired: Provider) -> None:
        """Do nothing, because child providers depend on neither the service's status nor the fault."""

    def _send(self, desired: Provider, parent: str | None = None) -> None:
        with suppress(NotFound):
            traits, generation = self._placement.get_traits(desired.uuid)
            if (wanted := (set(traits) - {DISABLED}) | desired.traits) != set(traits):
                self._placement.set_traits(desired.uuid, wanted, generation)
            self._send_reserved(desired)

    def _send_reserved(self, desired: Provider) -> None:
        """Reserve everything on a full host. The former amounts are stored first, and restored afterwards."""
        key = f"reserved of {desired.uuid}"
        former = self._state.get_value(key)
        if not (former or desired.inventory):
            return
        rows, generation = self._placement.get_inventory(desired.uuid)
        filled = [name for name in _FILLED if name in rows]
        if not former:
            former = json.dump_str({name: rows[name]["reserved"] for name in filled})
            self._state.set_value(key, former)
        amounts = {name: rows[name]["total"] for name in filled} if desired.inventory else json.loads(former)
        changed = {name: row | {"reserved": amounts.get(name, row["reserved"])} for name, row in rows.items()}
        self._placement.set_inventory(desired.uuid, changed, generation)
        if not desired.inventory:
            self._state.set_value(key, "")
