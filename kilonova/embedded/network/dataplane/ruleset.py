"""Atomic replacement of the nftables tables in one network namespace.

Without root, a transaction must fit into a socket buffer of about 200 kB, which a dozen ports fill. So each table
alternates between two names. The new version is built under the unused name, in as many transactions as needed, and has
no effect until the last one adds its hooks and deletes the old version.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Final

from kilonova.embedded.network.dataplane.nft import Chain, Table
from kilonova.rootless.client import RootlessNamespace

_TABLE: Final = re.compile(r"^table (\S+ \S+) \{$(.*?)^\}$", re.MULTILINE | re.DOTALL)
_ALTERNATE_SUFFIX: Final = ".b"
_TRANSACTION: Final = 20_000  # characters; the kernel gets up to eight times as many bytes


class Ruleset:
    """The nftables tables of one namespace, named with their family, such as `inet groups`.

    All methods raise an OSError if `nft` fails.
    """

    def __init__(self, rootless: RootlessNamespace, netns: str | None) -> None:
        self._rootless, self._netns = rootless, netns
        self._written: dict[str, Table] = {}
        self._listed: dict[str, str] = {}  # nft's listing differs from the text that was written

    def refresh(self) -> None:
        """Reload the tables from the kernel, and invalidate the cached definition of each that has changed."""
        current = dict(_TABLE.findall(self._rootless.run(["nft", "--stateless", "list", "ruleset"], netns=self._netns)))
        for name, _ in current.items() ^ self._listed.items():
            self._written.pop(name.removesuffix(_ALTERNATE_SUFFIX), None)
        self._listed = current

    def write(self, tables: Mapping[str, Table]) -> None:
        """Replace each of the given tables that differs from the version last written."""
        changed = {name: table for name, table in tables.items() if self._written.get(name) != table}
        self._run(step for name, table in changed.items() for step in self._build_replacement(name, table))
        self._written |= changed

    def keep_only(self, kept: Collection[str], family: str = "") -> None:
        """Delete all tables that are not named in `kept`, optionally within one family only."""
        ours = [name for name in self._listed if name.startswith(family)]
        self._run(_format_deletion(name) for name in ours if name.removesuffix(_ALTERNATE_SUFFIX) not in kept)

    def _build_replacement(self, name: str, table: Table) -> Iterator[str]:
        old, new = (
            (name, name + _ALTERNATE_SUFFIX)
            if " hook " in self._listed.get(name, "")
            else (name + _ALTERNATE_SUFFIX, name)
        )
        called, hooks = [chain for chain in table if not chain.hook], [chain for chain in table if chain.hook]
        yield (_format_deletion(new) if new in self._listed else "") + f"add table {new}\n"
        yield from _format_additions(new, called)
        yield "".join(_format_additions(new, hooks)) + (_format_deletion(old) if old in self._listed else "")

    def _run(self, steps: Iterable[str]) -> None:
        """Run groups of nft commands (`steps`) in as few transactions as possible, without splitting a group."""
        scripts: list[str] = []
        for step in steps:
            fits = scripts and len(scripts[-1]) + len(step) <= _TRANSACTION
            scripts.append(scripts.pop() + step if fits else step)
        try:
            for script in scripts:
                self._rootless.run(["nft", "-f", "-"], netns=self._netns, input=script)
        finally:
            if scripts:
                self.refresh()


def _format_additions(table: str, chains: list[Chain]) -> Iterator[str]:
    yield from (f"add chain {table} {chain.name} {{ {chain.hook} }}\n" for chain in chains)
    yield from (f"add rule {table} {chain.name} {rule}\n" for chain in chains for rule in chain.rules)


def _format_deletion(table: str) -> str:
    return f"add table {table}\ndelete table {table}\n"  # succeeds even if the table does not exist
