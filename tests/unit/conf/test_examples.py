"""The example configuration files and systemd units name only options, commands and files that exist."""

from __future__ import annotations

import configparser
import logging
import re
from pathlib import Path

import pytest

from kilonova.cmd.main import COMMANDS
from kilonova.conf.load import load

EXAMPLES = Path(__file__).parents[3] / "examples"
FILES = sorted((EXAMPLES / "config").glob("*.conf"))
UNITS = sorted((EXAMPLES / "systemd").glob("*.service"))


@pytest.mark.parametrize("path", FILES, ids=lambda path: path.name)
def test_every_option_of_an_example_is_read(path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.WARNING):
        load([path], application="placement" if path.stem == "placement" else "compute")
    assert [record.getMessage() for record in caplog.records] == []


@pytest.mark.parametrize("path", UNITS, ids=lambda path: path.name)
def test_a_unit_runs_a_command_that_is_there_with_an_example_that_is_there(path: Path) -> None:
    unit = configparser.RawConfigParser(strict=False)
    unit.optionxform = str
    unit.read(path)
    program, command, *rest = unit["Service"]["ExecStart"].split()
    assert program == "/opt/kilonova/bin/kilonova"
    assert command in COMMANDS
    assert Path(rest[rest.index("--config-file") + 1]).name in {file.name for file in FILES}


def test_the_page_names_every_example_and_only_files_that_are_there() -> None:
    page = EXAMPLES.parent / "docs/deploy/distributed.md"
    linked = {(page.parent / link).resolve() for link in re.findall(r"\]\(([^)#]+)", page.read_text(encoding="utf-8"))}
    assert {file.resolve() for file in FILES} <= linked
    assert [path for path in linked if not path.exists()] == []
