"""`kilonova logs`."""

from kilonova.cmd.cloud import logs


def test_the_log_or_its_last_lines_are_printed_without_control_characters(tmp_path, cli):
    words = ["logs", "--state-dir", str(tmp_path)]
    assert "kilonova.log cannot be read: no such file" in cli(words, code=1).err
    (tmp_path / "kilonova.log").write_bytes(b"one\ntwo\n\x1b[2J\xff\n")
    printed = cli(words).out
    assert (printed.splitlines()[:2], "\x1b" in printed) == (["one", "two"], False)
    assert cli([*words, "-n", "2"]).out == printed.removeprefix("one\n")
    assert cli([*words, "-n", "0"]).out == ""


def test_following_loses_no_line_when_the_log_is_rotated_or_emptied(tmp_path, cli, monkeypatch):
    (log := tmp_path / "kilonova.log").write_text("one\n")

    def write_meanwhile():
        with log.open("a") as file:
            file.write("two\n")
        log.rename(tmp_path / "kilonova.log.1")
        yield
        log.write_text("three\n")
        yield from (None, None)
        log.write_text("4\n")
        yield from (None, None)
        raise KeyboardInterrupt

    steps = write_meanwhile()
    monkeypatch.setattr(logs.clock, "sleep", lambda _: next(steps))
    assert cli(["logs", "-f", "--state-dir", str(tmp_path)], code=130).out == "one\ntwo\nthree\n4\n"
