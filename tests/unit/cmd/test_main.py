from __future__ import annotations

import re
import subprocess
import sys

import pytest

from kilonova.cmd.main import COMMANDS, main

pytestmark = pytest.mark.slow(sample=2)


@pytest.mark.integration
def test_help_names_every_command_and_imports_none(capsys: pytest.CaptureFixture[str]) -> None:
    program = (
        "import sys\nfrom kilonova.cmd.main import main\n"
        "try:\n    main(['--help'])\nfinally:\n"
        "    heavy = {'sqlalchemy', 'oslo_config', 'yaml', 'kilonova.cmd.cloud.up'}\n"
        "    print(sorted(heavy & sys.modules.keys()))"
    )
    out = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout
    assert out.splitlines()[-1] == "[]"
    assert all(f"\n  {name} " in out for name in COMMANDS)
    assert max(map(len, out.splitlines())) <= 80


def test_the_command_alone_shows_the_help(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as left:
        main([])
    assert left.value.code == 0
    assert capsys.readouterr().out.startswith("usage: kilonova")


@pytest.mark.parametrize("name", COMMANDS)
def test_every_command_explains_its_options(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as left:
        main([name, "--help"])
    assert left.value.code == 0
    options = [line for line in capsys.readouterr().out.splitlines() if re.match(r" {2,4}\S", line)]
    assert len(options) > 1  # options or actions besides --help


@pytest.mark.parametrize("arguments", [["fly"], ["up", "there"]])
def test_wrong_usage_has_exit_code_two(arguments: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit) as left:
        main(arguments)
    assert left.value.code == 2
    assert "usage: kilonova" in capsys.readouterr().err


@pytest.mark.parametrize("command", ["ha fence", "ha status", "host drain", "snapshot delete", "reconcile", "explain"])
def test_an_empty_name_is_a_usage_error(capsys, command):
    with pytest.raises(SystemExit) as ended:
        main([*command.split(), ""])
    assert (ended.value.code, "must not be empty" in capsys.readouterr().err) == (2, True)
