from __future__ import annotations

import re
import subprocess
import sys

import pytest

from kilonova import __version__
from kilonova.cmd import nova_manage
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


@pytest.mark.parametrize(
    ("words", "usage", "said"),
    [
        ("stop", "COMMAND", "Did you mean down?"),
        ("start", "COMMAND", "Did you mean up?"),
        ("ui", "COMMAND", "Did you mean page?"),
        ("log", "COMMAND", "Did you mean logs"),
        ("up -x", "up [-h]", "kilonova up: error: unrecognized arguments: -x"),
        ("host drain a b", "host drain [-h]", "kilonova host drain: error: unrecognized arguments: b"),
        ("rebalance status --spread", "rebalance [-h]", "not allowed with"),
        ("rebalance", "rebalance [-h]", "is required"),
        ("ha --status", "ha [-h]", "Did you mean `kilonova ha status`?"),
        ("host --drain a", "host [-h]", "Did you mean `kilonova host drain`?"),
        ("doctor --state-dir a --boot", "doctor [-h]", "--state-dir cannot be used with"),
    ],
)
def test_a_mistake_shows_the_usage_of_its_command_and_the_next_step(capsys, words, usage, said):
    with pytest.raises(SystemExit) as ended:
        main(words.split())
    error = capsys.readouterr().err
    assert (ended.value.code, error.startswith(f"usage: kilonova {usage}"), said in error) == (2, True, True), error


def test_version_is_also_a_command(capsys):
    with pytest.raises(SystemExit) as ended:
        main(["version"])
    assert (ended.value.code, capsys.readouterr().out) == (0, f"kilonova {__version__}\n")


@pytest.mark.parametrize(("other", "warns"), [("from nova.cmd.manage import main", True), ("kilonova.cmd.nova", False)])
def test_nova_manage_warns_if_it_can_hide_novas(tmp_path, monkeypatch, capsys, other, warns):
    for name, text in (("own", "from kilonova.cmd.nova_manage import script"), ("other", other)):
        (tmp_path / name).mkdir()
        (tmp_path / name / "nova-manage").write_text(text)
        (tmp_path / name / "nova-manage").chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}/own:{tmp_path}/other")
    monkeypatch.setattr(sys, "argv", ["nova-manage", "version"])
    monkeypatch.setattr(nova_manage.stack_dump, "install", lambda: None)
    with pytest.raises(SystemExit) as ended:
        nova_manage.script()
    out, error = capsys.readouterr()
    assert (ended.value.code, "34.0.0" in out, f"{tmp_path}/other/nova-manage" in error) == (0, True, warns)
