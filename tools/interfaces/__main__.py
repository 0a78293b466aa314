"""Records the interfaces of a release in tests/upgrade/releases/NAME/interfaces.json, from that release's own code.

python -m tools.interfaces            the working tree, under its version (`make release` runs this)
python -m tools.interfaces COMMIT     an earlier commit, under that name
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from kilonova import __version__
from kilonova.core.aliases import ALIASES, MOVED_MODULES
from kilonova.core.public_api import AREAS
from tools.distribution import ROOT
from tools.programs import Failure
from tools.released import RELEASES, environment_of, export


def _add_former_names(modules: Mapping[str, tuple[str, ...]]) -> dict[str, tuple[str, ...]]:
    """Add the modules and names under which earlier releases had the declared ones."""
    former_modules = {new: old for old, new in MOVED_MODULES.items()}
    extended = {}
    for module, names in modules.items():
        package = module.rpartition(".")[0]
        became_package = any(target.startswith(f"{module}:") for target in ALIASES.get(package, {}).values())
        released_as = package if became_package else former_modules.get(module, module)
        extended[module] = names
        extended[released_as] = (*names, *ALIASES.get(released_as, ())) if names else names
    return extended


def describe_tree(tree: Path) -> str:
    """Return the public interfaces of the code in a directory, as JSON with one line per entry.

    Raises Failure if they cannot be read.
    """
    command = [sys.executable, str(Path(__file__).with_name("describe.py"))]
    areas = json.dumps([area._replace(modules=_add_former_names(area.modules)) for area in AREAS])
    environment = os.environ | environment_of(tree, system_python=tree != ROOT)
    done = subprocess.run(command, input=areas, cwd=tree, env=environment, capture_output=True, text=True)
    if done.returncode:
        raise Failure(f"The interfaces cannot be read:\n{done.stderr}")
    kinds = (
        f"{json.dumps(kind)}: {{\n"
        + ",\n".join(f"{json.dumps(name)}: {json.dumps(facts)}" for name, facts in sorted(entries.items()))
        + "\n}"
        for kind, entries in json.loads(done.stdout).items()
        if entries
    )
    return "{\n" + ",\n".join(kinds) + "\n}\n"


def main(commit: str | None = None) -> None:
    """Write interfaces.json for a commit, or by default for the working tree."""
    try:
        with tempfile.TemporaryDirectory() as folder:
            text = describe_tree(export(commit, Path(folder).resolve()) if commit else ROOT)
    except Failure as failure:
        sys.exit(str(failure))
    record = RELEASES / (commit or __version__) / "interfaces.json"
    record.parent.mkdir(parents=True, exist_ok=True)
    record.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main(*sys.argv[1:2])
