"""A fixture that starts additional service processes for a single test."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.deploy.users_and_invariants import DeploymentUsers
from tests.support.processes import Process, end


class ExtraProcesses:
    """Processes of one test beside the deployment's."""

    def __init__(self, users: DeploymentUsers, directory: Path) -> None:
        self._users, self._directory = users, directory
        self.made: list[Process] = []

    def start(self, *words: str, config: str) -> Process:
        """A process with lines of configuration that win over the deployment's."""
        file = self._directory / f"{len(self.made)}.conf"
        file.write_text(config)
        files = ("--config-file", str(self._users.made.config), "--config-file", str(file))
        self.made.append(Process(f"extra-{len(self.made)}", [*words, *files], self._directory))
        self.made[-1].start()
        return self.made[-1]


@pytest.fixture
def extra(users: DeploymentUsers, tmp_path: Path) -> Iterator[ExtraProcesses]:
    found = ExtraProcesses(users, tmp_path)
    yield found
    end(found.made)
