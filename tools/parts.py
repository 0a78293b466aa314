"""The parts of the checks in `parts.toml`, and the rule that gives each test to one of them."""

from __future__ import annotations

import os
import tomllib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path

PYTHON = ".venv/bin/python"


@dataclass(frozen=True)
class Part:
    """A part of the checks.

    minutes: a rough estimate for two cores, without installations.
    groups: names that select it together with others. full: whether `make test-full` runs it.
    tiers, needs, paths: it has the tests of these tiers, with this marker, below these paths.
    repeats: paths whose tests it runs although another part has them, in another environment.
    select: the arguments of pytest that select its tests, if the keys above cannot.
    command: a shell command, in which {python}, {pytest} and {args} are replaced.
    install: make targets that it needs, besides the development environment.
    cloud: the variant of `tests/openstack/cloud` in which it runs, and the optional services.
    cores: how many it keeps busy at most. With 0, it runs alone.
    lock: parts with the same lock, or the same cloud, do not run at the same time.
    random: whether `make test-full` gives it random seeds.
    reads: patterns of pages and other tests on which its result depends, unless its test modules name them.
    sources: the parts whose records it checks. record: the variable that tells those where to write.
    """

    name: str
    about: str
    minutes: int
    groups: Sequence[str] = ()
    full: bool = True
    tiers: Sequence[str] = ()
    needs: str = ""
    paths: Sequence[str] = ()
    repeats: Sequence[str] = ()
    select: str = ""
    command: str = "{pytest} {args}"
    install: Sequence[str] = ()
    cloud: str = ""
    cores: int = 0
    lock: str = ""
    random: bool = False
    reads: Sequence[str] = ()
    sources: Sequence[str] = ()
    record: str = ""

    @property
    def targets(self) -> list[str]:
        """The make targets that install what it needs."""
        return [*((".venv/.volumes", ".venv-system/.done") if self.cloud else (".venv/.dev",)), *self.install]

    @property
    def locks(self) -> set[str]:
        """What it cannot share with another part."""
        return {*self.lock.split(), *self.cloud.split()[:1]}

    @property
    def pytest(self) -> str:
        """The command that runs its tests. Paths that follow replace the part's own."""
        paths = " ".join(dict.fromkeys([*self.repeats, *self.paths])) or "tests"
        # Without the =, pytest takes a name such as `examples` for a path, and then loads no plugin that knows --part.
        return f'{PYTHON} -m pytest -o "testpaths={paths}" {self.select or f"--part={self.name}"}'

    def format_command(self, arguments: str) -> str:
        """Return its shell command."""
        pytest = f"{self.pytest} -rfEs --durations={os.environ.get('DURATIONS', '5')}"
        command = self.command.replace("{python}", PYTHON).replace("{pytest}", pytest).replace("{args}", arguments)
        if not self.cloud:
            return command
        variant, _, services = self.cloud.partition(" ")
        command = f"tests/openstack/cloud run {services} {command}"
        if variant == "shared":
            return command
        compute, setting = ("nova", "COMPUTE=nova") if variant == "cells" else ("kilonova", f"VARIANT={variant}")
        state = f"KILONOVA_TEST_OPENSTACK=${{KILONOVA_TEST_OPENSTACK:-/tmp/{compute}-openstack}}-{variant}"
        return f"env -u KILONOVA_TEST_OPENSTACK_SHARED KILONOVA_TEST_{setting} {state} {command}"


_TABLE = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))
PARTS = {name: Part(name, **row) for name, row in _TABLE.items()}


@cache
def find_parts(file: str, tier: str, need: str) -> frozenset[str]:
    """Return the names of the part that has a test, and of the one that repeats it. Empty if no part has it."""
    suitable = [part for part in PARTS.values() if tier in part.tiers and part.needs == need]
    owner = _find_closest(file, {path: part.name for part in suitable for path in part.paths or ["."]})
    return owner and owner | _find_closest(file, {path: part.name for part in PARTS.values() for path in part.repeats})


def _find_closest(file: str, names_by_path: Mapping[str, str]) -> frozenset[str]:
    paths = [file, *map(str, Path(file).parents)]
    return frozenset([names_by_path[path] for path in paths if path in names_by_path][:1])
