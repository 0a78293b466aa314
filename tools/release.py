"""Creates a release: sets the version, dates the changelog, records test data, commits, builds the wheel and tags.

It refuses a version that does not work with the agents of the last two releases, and publishes nothing.
The work is done in a temporary clone, so the repository changes only after the build has succeeded.
See docs/contributing/howto/release.md.
"""

from __future__ import annotations

import re
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from tools.distribution import ROOT, build
from tools.programs import Failure, run

_NOT_RELEASED: Final = "## Not released\n"
_NUMBER: Final = r"(0|[1-9][0-9]*)"
_ASSIGNMENT: Final = re.compile(r'__version__ = "(.+)"')


def release(root: Path, version: str) -> None:
    """Release the current commit of a repository. Raises Failure if a step fails."""
    _check_releasable(root, version)
    message = f"Release {version}"
    with tempfile.TemporaryDirectory() as folder:
        clone = Path(folder)
        run(root, "git", "clone", "--quiet", "--shared", root, clone)
        _write_version(clone, version)
        for module in ("tools.interfaces.agents", "tests.upgrade.keep", "tools.interfaces"):
            run(clone, sys.executable, "-m", module)
        for option in ("user.name", "user.email"):  # a clone does not inherit them
            run(clone, "git", "config", option, run(root, "git", "config", option))
        run(clone, "git", "add", "--all")
        run(clone, "git", "commit", "--message", message)
        build(clone, root / "dist")
        run(root, "git", "pull", "--ff-only", clone, "HEAD")
    run(root, "git", "tag", "--annotate", "--message", message, f"v{version}")


def _check_releasable(root: Path, version: str) -> None:
    (current,) = _ASSIGNMENT.findall((root / "kilonova/__init__.py").read_text())
    changelog = (root / "CHANGELOG.md").read_text(encoding="utf-8")
    if _parse_version(version) < _parse_version(current):
        raise Failure(f"{version} is older than the current version, {current}.")
    if f"\n## {version} " in changelog or run(root, "git", "tag", "--list", f"v{version}"):
        raise Failure(f"{version} is released already.")
    if run(root, "git", "status", "--porcelain"):
        raise Failure("The working tree has changes: commit or remove them first.")
    if not changelog.partition(_NOT_RELEASED)[2].partition("\n## ")[0].strip():
        raise Failure(f'CHANGELOG.md lists no changes below "{_NOT_RELEASED.strip()}".')


def _parse_version(version: str) -> tuple[int, ...]:
    match = re.fullmatch(rf"{_NUMBER}\.{_NUMBER}\.{_NUMBER}", version)
    if match is None:
        raise Failure("Name a version of three numbers: make release VERSION=1.2.0")
    return tuple(map(int, match.groups()))


def _write_version(root: Path, version: str) -> None:
    module, changelog = root / "kilonova/__init__.py", root / "CHANGELOG.md"
    module.write_text(_ASSIGNMENT.sub(f'__version__ = "{version}"', module.read_text()))
    headings = f"{_NOT_RELEASED}\n## {version} ({datetime.now(UTC).date()})\n"
    changelog.write_text(changelog.read_text(encoding="utf-8").replace(_NOT_RELEASED, headings, 1), encoding="utf-8")


def main(version: str) -> None:
    """Create the release, and print how to publish it."""
    try:
        release(ROOT, version)
    except Failure as failure:
        sys.exit(str(failure))
    print(f"Version {version} is committed and tagged. To publish it, run `git push --follow-tags`.")


if __name__ == "__main__":
    main(" ".join(sys.argv[1:]))
