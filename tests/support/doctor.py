"""Runs `kilonova doctor` in the test's process, on a configuration with some settings changed."""

import io
import json
from contextlib import redirect_stdout

from kilonova.cmd.main import main


def doctor(folder, files, changes="", *options):
    """Return the checks by name. changes: the text of a file that is read last. The exit code must fit the result."""
    changed = folder / "changed.conf"
    changed.write_text(changes)
    words = [f"--config-file={file}" for file in (*files, changed)]
    with redirect_stdout(io.StringIO()) as output:
        code = main(["doctor", "--format=json", *words, *options])
    return parse_report(output.getvalue(), code)


def parse_report(text, code):
    """Return the checks of the JSON output by name. The exit code must fit the result."""
    report = json.loads(text)
    results = ["success", "warning", "failure"]
    assert code == results.index(report["result"]) == max(results.index(one["result"]) for one in report["checks"])
    assert all(bool(one["fix"]) == (one["result"] != "success") for one in report["checks"])
    return {one["check"]: one for one in report["checks"]}


def faults(checks):
    """Return the result of each check that has not succeeded."""
    return {name: one["result"] for name, one in checks.items() if one["result"] != "success"}


def assert_named(checks, name, result, setting):
    """Assert that a check has this result, and names the setting."""
    assert name in checks, [checks[name] for name in faults(checks)]
    assert (checks[name]["result"], setting in (checks[name]["fix"] or "")) == (result, True), checks[name]
