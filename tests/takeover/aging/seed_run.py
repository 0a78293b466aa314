"""The stages that a seed goes through on both the real and the recorded Nova, and the faults that they find."""

import io
import json
import time
from contextlib import contextmanager, redirect_stderr, redirect_stdout

from tests.takeover.aging import expectations
from tests.takeover.aging.remedies import Operator

_ROUNDS = 3  # a remedy may uncover another obstacle of its server


def run_in_process(main, *words):
    """Run a command of Kilonova with `-f json`. Return its exit code and its report. Raises AssertionError."""
    with redirect_stdout(io.StringIO()) as output, redirect_stderr(io.StringIO()) as errors:
        code = main([*map(str, words), "-f", "json"])
    assert output.getvalue(), f"`{' '.join(words[:2])}` ended with {code}: {errors.getvalue()}"
    return code, json.loads(output.getvalue())


def describe_obstacle(obstacle):
    return "{subject}: {problem} [{kind}] {remedy}".format_map(obstacle)


class SeedRun:
    """An aged cloud on its way to Kilonova. It collects faults, so that one run shows those of several stages.

    applied: the oddities, as `catalogue.age` returns them.
    nova: the API for `Operator`.
    import_nova: runs `kilonova import nova` with further options, and returns its exit code and its report.
    """

    def __init__(self, cloud, applied, nova, import_nova):
        self.cloud, self.applied, self._import = cloud, applied, import_nova
        self.operator, self.faults, self.seconds, self._stage = Operator(cloud, nova), [], {}, None

    @contextmanager
    def stage(self, name):
        """Name the faults that are found inside. An exception ends the run, with a note of the earlier faults."""
        self._stage, started = name, time.monotonic()
        try:
            yield
        except Exception as error:
            self.add_fault(f"{type(error).__name__}: {error}")
            error.add_note(self.describe())
            raise
        finally:
            self.seconds[name] = round(time.monotonic() - started, 1)

    def add_fault(self, text):
        for server in self.cloud.servers:
            text = text.replace(f"server {server.uuid}", f"server <{server}>")
        self.faults.append(f"{self._stage}: {text}")

    def describe(self):
        """Return the faults, and the oddities of each server and of the cloud."""
        names = {}
        for name, server in self.applied:
            names.setdefault(f"<{server}> {server.uuid}" if server else "the cloud", []).append(name)
        lines = [f"{subject}: {' '.join(of_subject)}" for subject, of_subject in sorted(names.items())]
        return "\n".join([*(f"FAULT {fault}" for fault in self.faults), *(f"AGED {line}" for line in lines)])

    def require_no_faults(self):
        if self.faults:
            raise AssertionError(self.describe())

    def copy(self):
        """Run passes, and follow each remedy once, until nothing blocks the switch."""
        followed = []
        for _ in range(_ROUNDS):
            code, report = self._import(*self.operator.options)
            blocking = [row for row in report["obstacles"] if not row["dispensable"]]
            assert (code == 1) == bool(blocking), f"the exit code is {code} with {len(blocking)} obstacles"
            new = [row for row in report["obstacles"] if row not in followed]
            for obstacle in sorted(new, key=lambda row: row["kind"] == "hardware"):  # its remedy needs an idle server
                try:
                    self.operator.follow(obstacle)
                except AssertionError as error:
                    self.add_fault(f"{describe_obstacle(obstacle)}: {error}")
            followed += new
            if not any(row in new for row in blocking):
                break
        assert not blocking, f"obstacles stay: {[describe_obstacle(row) for row in blocking]}"

    def switch(self):
        """Make the last pass."""
        code, report = self._import("--final", *self.operator.options, *self.operator.final_options)
        assert code == 0, f"obstacles of the last pass: {[describe_obstacle(row) for row in report['obstacles']]}"

    def check_copy(self, copy):
        """Look for what is not as expected in Kilonova's databases, which are given by name."""
        for fault in expectations.find_faults(self.cloud, copy):
            self.add_fault(fault)

    def check_export(self, code, report):
        assert code == 0, f"obstacles to the export: {[describe_obstacle(row) for row in report['obstacles']]}"
