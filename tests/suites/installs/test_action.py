"""The GitHub action. Its steps run here as on a runner: in bash, and connected by the files that GITHUB_* name."""

from __future__ import annotations

import os
import re
from pathlib import Path

import yaml

from tests.suites.programs import Shell, program, without
from tests.support.cloud_process import call
from tools.distribution import ROOT, copy_tracked


class Job:
    """The part of a runner that a composite action needs. variables: `env` of the job."""

    def __init__(self, folder: Path, **variables: str) -> None:
        self.log = ""
        self._folder = folder
        self._environment = without() | variables | {"RUNNER_TEMP": str(folder)}

    def use(self, path: Path, **inputs: str) -> dict[str, str]:
        """Run the action in a folder, and return its outputs."""
        action = yaml.safe_load((path / "action.yml").read_text())
        context = {f"inputs.{name}": inputs.get(name, row["default"]) for name, row in action["inputs"].items()}

        def expanded(text: str) -> str:
            return re.sub(r"\$\{\{ (\S+) \}\}", lambda found: context[found[1]], text)

        for step in action["runs"]["steps"]:
            variables = {name: expanded(value) for name, value in step["env"].items()}
            self.log += self.run(step["run"], GITHUB_ACTION_PATH=str(path), **variables)
            context |= {f"steps.{step['id']}.outputs.{name}": value for name, value in self._written("OUTPUT").items()}
        return {name: expanded(row["value"]) for name, row in action["outputs"].items()}

    def run(self, script: str, **variables: str) -> str:
        """Run a step, and return what it prints."""
        files = {f"GITHUB_{name}": self._folder / name for name in ("ENV", "OUTPUT", "PATH")}
        for file in files.values():
            file.write_text("")
        printed = Shell(self._folder, self._environment)("bash", "-eo", "pipefail", "-c", script, **files, **variables)
        path = [*files["GITHUB_PATH"].read_text().splitlines(), self._environment["PATH"]]
        self._environment |= self._written("ENV") | {"PATH": os.pathsep.join(path)}
        return printed

    def _written(self, name: str) -> dict[str, str]:
        return dict(line.split("=", 1) for line in (self._folder / name).read_text().splitlines())


def test_the_steps_after_the_action_use_its_cloud_and_no_other(tmp_path: Path) -> None:
    copy_tracked(ROOT, tmp_path / "action")
    job = Job(tmp_path, OS_CLOUD="production", OS_PROJECT_ID="of-production", PYTHON="3.12")
    outputs = job.use(tmp_path / "action", arguments='--hosts 3\n--admin-password "two $(words)"', admin="true")
    try:
        assert "::add-mask::two $(words)\n" in job.log
        assert len(job.run("openstack hypervisor list -f value").splitlines()) == 3
        assert call(f"{outputs['url']}/healthz")[1]["status"] == "ok"
        assert Path(outputs["state-dir"], "kilonova.log").exists()
        assert outputs["url"] in job.run("kilonova status")
    finally:
        job.run(f"kilonova down --state-dir {outputs['state-dir']}")


def test_actionlint_accepts_the_workflow_that_uses_the_action() -> None:
    Shell(ROOT, without())(program("actionlint"))
