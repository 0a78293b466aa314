"""The commands of docs/getting-started/tutorial.md, run in one shell, print what the document shows below them."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

from kilonova.cmd.main import main
from tests.suites.environment import guarded
from tests.suites.openstack_client import client

TOUR = Path(__file__).parents[2] / "docs/getting-started/tutorial.md"
STEP = re.compile(r"```sh\n(.*?)```\n(?:```text\n(.*?)```)?", re.DOTALL)
END = "END-OF-STEP"


def test_each_failure_of_the_tour_shows_its_cause(tmp_path: Path) -> None:
    steps = STEP.findall(TOUR.read_text())
    assert sum(bool(shown) for _, shown in steps) >= 5
    script = "exec 2>&1\n" + f"echo {END}\n".join(commands for commands, _ in steps)
    path = f"{Path(sys.executable).parent}:{client()}:{os.environ['PATH']}"
    leftovers = {"OS_CLOUD": "production", "OS_PROJECT_ID": "1", "http_proxy": "http://127.0.0.1:9"}
    environment = guarded(PATH=path, TMPDIR=tmp_path, XDG_DATA_HOME=tmp_path, no_proxy="", NO_PROXY="", **leftovers)
    try:
        printed = subprocess.check_output(["bash", "-c", script], env=environment, text=True, timeout=600)
    finally:
        for running in tmp_path.glob("*/process.json"):
            main(["down", "--state-dir", str(running.parent)])
    for (commands, shown), output in zip(steps, printed.split(END), strict=True):
        pattern = ".*".join(re.escape(" ".join(part.split())) for part in shown.split("…"))
        assert re.search(pattern, " ".join(output.split())), f"{commands}\n{output}"
