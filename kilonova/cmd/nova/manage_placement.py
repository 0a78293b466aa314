"""`nova-manage placement`: translates its arguments to `kilonova placement` and `kilonova aggregates`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final


class OptionsUnsupported(ValueError):
    """An action's options are unsupported or cannot be combined. The message is a full sentence."""


_VERBOSITY: Final = ("--debug", "-d", "--verbose", "-v")  # every finding is always printed
_AUDIT: Final = {"--delete": ("--fix", "--check", "orphan"), "--resource_provider": ("--provider",)}
_HEAL: Final = {
    "--instance": ("--consumer",),
    "--skip-port-allocations": (),
    "--force": ("--force", "--check", "host", "--check", "amount"),
}


def translate(options: list[str], rest: list[str]) -> list[str]:
    """Translate a `nova-manage placement` command to `kilonova` arguments. Raises OptionsUnsupported."""
    action, words = (rest[0] if rest else ""), [word for word in rest[1:] if word not in _VERBOSITY]
    if action == "audit":
        return ["placement", *options, "audit", "--exit-codes", "audit", *_translate_options(words, _AUDIT)]
    if action == "heal_allocations":
        _check_heal(words)
        own = ("--exit-codes", "heal_allocations", "--check", "missing")
        return ["placement", *options, "heal", *own, *_translate_options(words, _HEAL)]
    if action == "sync_aggregates":
        return ["aggregates", *options, "sync", *words]
    return ["placement", *options, *rest[:1], *words]


def _translate_options(words: list[str], table: Mapping[str, tuple[str, ...]]) -> list[str]:
    translated: list[str] = []
    for word in words:
        name, separator, value = word.partition("=")
        replacement = table.get(name)
        translated += [word] if replacement is None else [*replacement, *([value] if separator else [])]
    return translated


def _check_heal(words: list[str]) -> None:
    names = [word.partition("=")[0] for word in words]
    if "--force" in names and "--instance" not in names:
        raise OptionsUnsupported("--force needs --instance.")
    if "--cell" in names and "--instance" in names:
        raise OptionsUnsupported("--cell and --instance cannot be combined.")
    if "--max-count" in names:
        at = names.index("--max-count")
        value = words[at].partition("=")[2] or (words[at + 1] if at + 1 < len(words) else "")
        if not (value.isascii() and value.isdigit() and len(value) < 19 and int(value)):
            raise OptionsUnsupported(f"--max-count takes a number above 0, but got {value or 'nothing'}.")
