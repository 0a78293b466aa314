"""Database commands whose configuration file is absent, unreadable or misspelled."""

from pathlib import Path

import pytest

from kilonova.cmd.main import main

pytestmark = pytest.mark.slow(sample=15)


@pytest.mark.parametrize("words", ["db version", "db archive_deleted_rows", "db purge --all", "cell list_cells"])
def test_a_command_creates_no_databases_where_nothing_is_configured(tmp_path, monkeypatch, cli, words):
    monkeypatch.setattr("kilonova.cmd.support.config_options.DEFAULT_FILE", tmp_path / "absent.conf")
    monkeypatch.setattr("kilonova.conf.groups.default.STATE_PATH.default", str(tmp_path / "state"))
    assert "No database is configured" in cli(words.split(), code=1).err
    assert list(tmp_path.iterdir()) == []


def test_a_sync_without_a_configuration_file_says_which_databases_it_uses(tmp_path, monkeypatch, cli):
    monkeypatch.setattr("kilonova.cmd.support.config_options.DEFAULT_FILE", default := tmp_path / "kilonova.conf")
    monkeypatch.setattr("kilonova.conf.groups.default.STATE_PATH.default", str(tmp_path / "state"))
    assert f"the default SQLite files in {tmp_path / 'state'} are used" in cli(["db", "sync"]).err
    default.touch()
    assert cli(["db", "sync"]).err == ""


@pytest.mark.parametrize("words", ["db version", "cell list_cells", "placement db version"])
def test_a_default_file_in_a_closed_directory_is_named_in_the_error(tmp_path, monkeypatch, cli, words):
    class Closed(type(tmp_path)):
        def exists(self):
            raise PermissionError(13, "Permission denied", str(self))

    monkeypatch.setattr("kilonova.cmd.support.config_options.DEFAULT_FILE", closed := Closed(tmp_path, "closed.conf"))
    monkeypatch.setattr("kilonova.cmd.services.placement.FILES", (closed,))
    printed = cli(words.split(), code=1).err
    assert str(closed) in printed
    assert "Errno" not in printed


@pytest.mark.parametrize("words", ["db sync", "placement db sync", "cell list_cells", "placement audit"])
def test_a_misspelled_option_gets_one_warning(tmp_path: Path, capsys: pytest.CaptureFixture[str], words: str) -> None:
    conf = tmp_path / "nova.conf"
    conf.write_text(f"[DEFAULT]\nstate_path = {tmp_path}\n[api_database]\nconection = mysql://me:hidden@127.0.0.1/a\n")
    main([*words.split(), "--config-file", str(conf)])
    said = capsys.readouterr().err
    assert said.count(f"Warning: {conf}:4: [api_database] conection is unknown and has no effect") == 1, said
    assert "hidden" not in said
