"""Errors in JSON and YAML files give the line and the cause, and never quote the file."""

from __future__ import annotations

import pytest

from kilonova.cmd.main import main
from kilonova.core.text_files import FileInvalid, read_json
from kilonova.core.yaml_documents import read as read_yaml


@pytest.mark.parametrize(
    ("read", "data", "text"),
    [
        (read_json, b'{\n"a": "hidden",\n}', ":2: this is not valid JSON: a comma follows the last item"),
        (read_json, b'[\n"hidden",\n\n]', ":2: this is not valid JSON: a comma follows the last item"),
        (read_json, b'{"a": 1\n"b": "hidden"}', ":2: this is not valid JSON: expecting ',' delimiter"),
        (read_json, b'{"a":\nNaN}', ":2: this is not valid JSON"),
        (read_json, b"[" * 100_000, ": this is not valid JSON: it is nested too deeply"),
        (read_json, b'{\n"a": "hidden\xe9"}', ":2: save the file as UTF-8"),
        (read_json, "{}".encode("utf-16-le"), ":1: save the file as UTF-8"),
        (read_json, b"\n", ": the file is empty"),
        (read_yaml, b"a:\n\tb: hidden", ":2: this is not valid YAML: indent with spaces"),
        (read_yaml, b"a:\n  b: *hidden", ":2: this is not valid YAML: check the indentation, and quote"),
        (read_yaml, b"a:\n  b: !hidden", ":2: this is not valid YAML: check the indentation, and quote"),
        (read_yaml, b"a: 1\nb: 'hidden\nc: 2\n", ":2: this is not valid YAML"),
        (read_yaml, b"a: 1\nb: hidden\x01", ":2: this is not valid YAML"),
    ],
    ids=lambda value: repr(value)[:20] if isinstance(value, bytes) else "",
)
def test_a_mistake_is_reported_with_its_line(tmp_path, read, data, text):
    (path := tmp_path / "file").write_bytes(data)
    with pytest.raises(FileInvalid) as caught:
        read(path)
    assert str(caught.value).startswith(f"{path}{text}")
    assert "hidden" not in str(caught.value)


def test_an_open_bracket_is_reported_in_a_whole_sentence(tmp_path):
    (tmp_path / "file").write_text("a: [1\nb: 2\n")
    with pytest.raises(FileInvalid, match=r"expected ',' or '\]'$"):
        read_yaml(tmp_path / "file")


@pytest.mark.parametrize("read", [read_json, read_yaml])
def test_a_file_from_windows_is_read(tmp_path, read):
    (tmp_path / "file").write_bytes(b'\xef\xbb\xbf{\r\n"a": "\xc3\xa9"\r\n}\r\n')
    assert read(tmp_path / "file") == {"a": "é"}


@pytest.mark.parametrize("command", [("replay", "r.json"), ("calls", "diff", "r.json", "r.json")])
def test_commands_give_the_line_of_a_mistake_in_a_recording(tmp_path, monkeypatch, cli, command):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "r.json").write_text('{\n"calls": [],\n}')
    assert cli(command, code=1).err.startswith("kilonova: r.json:2 cannot be used: this is not valid JSON: a comma")


def test_commands_give_the_line_of_a_mistake_in_clouds_yaml(tmp_path, monkeypatch, capsys):
    (path := tmp_path / "clouds.yaml").write_text("clouds:\n  mine:\n\tauth: {}\n")
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", str(path))
    assert main(["capacity", "--flavor", "a", "--os-cloud", "mine"]) == 1
    assert capsys.readouterr().err.startswith(f"kilonova: {path}:3 cannot be used: this is not valid YAML: indent")
