"""Access to earlier releases for upgrade tests: their recorded data, and their code from git."""

from __future__ import annotations

import io
import subprocess
import tarfile
from pathlib import Path
from typing import Final

from kilonova.core.releases import OLDEST_AGENT_RELEASE, is_older, parse
from tools.distribution import ROOT
from tools.programs import Failure

RELEASES: Final = ROOT / "tests/upgrade/releases"
"""A folder for each release, named by its version. Those up to 0.3.0 have no tag, and are named by their commits."""
_UNTAGGED: Final = {"66f92a6": "0.1.0", "cd224b9": "0.1.0", "9cb1806": "0.2.0", "16284737": "0.3.0"}


def release_names() -> list[str]:
    """Return the names of all recorded releases, oldest first."""
    names = (folder.name for folder in RELEASES.iterdir() if folder.is_dir())
    return sorted(names, key=lambda name: (parse(get_version(name)), name))


def get_version(release: str) -> str:
    """Return the version of a recorded release."""
    return _UNTAGGED.get(release, release)


def supported_release_names() -> list[str]:
    """Return the names of the releases whose agents this version supports."""
    return [name for name in release_names() if not is_older(get_version(name), OLDEST_AGENT_RELEASE)]


def export(release: str, directory: Path) -> Path:
    """Extract a release's code from git into a directory, and return the directory.

    Raises Failure if the repository does not have the release's commit.
    """
    revision = f"v{release}" if "." in release else release
    trusted = f"safe.directory={ROOT}"  # tests with guests run as another user than the repository's owner
    command = ["git", "-c", trusted, "archive", revision, "--", ".", ":!tests", ":!docs/images"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True)
    if done.returncode:
        raise Failure(
            f"The code of release {release} is needed, but git does not have {revision}. Use a full clone, or run"
            f" `git fetch --unshallow --tags`. git says: {done.stderr.decode().strip()}"
        )
    with tarfile.open(fileobj=io.BytesIO(done.stdout)) as archive:
        archive.extractall(directory, filter="data")
    return directory


def find_example_configurations(directory: Path) -> list[Path]:
    """Return the example configuration files of an exported release. The first two releases had them in `docs/`."""
    return [*directory.glob("examples/config/*.conf"), *directory.glob("docs/operate/examples/*.conf")]


def environment_of(directory: Path, *, system_python: bool = True) -> dict[str, str]:
    """Return the environment variables that make Python import Kilonova from `directory`, not this checkout.

    system_python: also switch to the Python of `.venv-system`. Earlier releases do not run on the newest Python.
    """
    path = f"{directory}:{ROOT}/tools/system_python" if system_python else str(directory)
    return {"PYTHONPATH": path, "PYTHONSAFEPATH": "1"}
