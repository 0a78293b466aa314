"""Runs the commands of a page of the manual, and compares their output with the page."""

import os
import re
import subprocess
import sys
from pathlib import Path

DOCS = Path(__file__).parents[2] / "docs"
_STEP = re.compile(r"```sh\n(.*?)```\n\s*(?:```text\n(.*?)```)?", re.DOTALL)
_SEPARATOR = "END-OF-STEP"


def list_row_titles(page, heading):
    """Return the first cells of the tables in a page's section."""
    section = page.read_text(encoding="utf-8").partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    return set(re.findall(r"^\| (.+?) \|", section, re.MULTILINE))


def list_steps(page):
    """Return the `sh` blocks of a page, each with the `text` block that follows it, or else an empty string."""
    return _STEP.findall(page.read_text())


def needs_qemu(page):
    return any("--guests qemu" in commands for commands, _ in list_steps(page))


def run_page(page, home, client_dir, environment):
    """Run a page's `sh` blocks in one shell, with an empty home directory. Every command must succeed.

    The output of a block must contain the `text` block after it, in which `…` matches anything.
    """
    steps = list_steps(page)
    script = "set -eo pipefail\nexec 2>&1\n" + f"echo {_SEPARATOR}\n".join(commands for commands, _ in steps)
    script = re.sub(r"kilonova up\b(?!.*--port)", "kilonova up --port 0", script)
    programs = Path(sys.executable).parent
    own = {"PATH": f"{programs}:{client_dir}:{os.environ['PATH']}", "HOME": home, "TMPDIR": home, "XDG_DATA_HOME": home}
    environment = environment | own
    try:
        shell = subprocess.run(
            ["bash", "-c", script], env=environment, cwd=home, stdout=subprocess.PIPE, text=True, timeout=600
        )
    finally:
        for record in home.glob("*/process.json"):
            down = [programs / "kilonova", "down", "--guests", "--state-dir", record.parent]
            subprocess.run(down, env=environment, check=True)
    assert shell.returncode == 0, shell.stdout
    for (commands, expected), output in zip(steps, shell.stdout.split(_SEPARATOR), strict=True):
        pattern = ".*".join(re.escape(" ".join(part.split())) for part in expected.split("…"))
        assert re.search(pattern, " ".join(output.split())), f"{commands}\n{output}"
