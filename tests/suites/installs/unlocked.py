"""Installations without lock files: the declared requirements, uv, and the supported Pythons."""

import fcntl
import json
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from tests.suites.programs import Shell, without
from tools.distribution import ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
PYTHONS = [line.rpartition(" ")[2] for line in PROJECT["classifiers"] if ":: Python :: 3." in line]
OLDEST, NEWEST = min(PYTHONS, key=Version), max(PYTHONS, key=Version)
UV = Path(sys.executable).with_name("uv")
_DOWNLOADS = ROOT / ".venv-pythons"


def find_python(version):
    """Return the path of a Python. A missing one is installed with micromamba if that exists, and else with uv."""
    shell = Shell(ROOT, without("VIRTUAL_ENV"))
    _DOWNLOADS.mkdir(exist_ok=True)
    prefix = _DOWNLOADS / version
    with (_DOWNLOADS / f"{version}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if sys.version.startswith(f"{version}."):
            return sys.executable
        find = [UV, "python", "find", "--system", "--no-project", "--no-python-downloads", version]
        if found := subprocess.run(find, capture_output=True, text=True).stdout.strip():
            return found
        if shutil.which("micromamba"):
            if not (prefix / "bin/python").exists():
                channel = ("--override-channels", "--channel=conda-forge")
                shell("micromamba", "create", "--yes", "--quiet", f"--prefix={prefix}", *channel, f"python={version}")
            return str(prefix / "bin/python")
        shell(UV, "python", "install", "--no-bin", version, UV_PYTHON_INSTALL_DIR=prefix)
        return shell(*find, UV_PYTHON_INSTALL_DIR=prefix).strip()


def lower_bounds(requirements):
    """Return the lowest declared version of each requirement, by name."""
    return {
        canonicalize_name(one.name): next(Version(bound.version) for bound in one.specifier if bound.operator == ">=")
        for one in map(Requirement, requirements)
    }


def newest_versions(shell, requirements, python):
    """Return the newest version in the index that each requirement allows by itself, by name."""
    (shell.folder / "newest.in").write_text("\n".join(requirements))
    pins = shell(UV, "pip", "compile", "--no-deps", "--no-header", "--no-annotate", "--python", python, "newest.in")
    return {name: Version(version) for name, version in (pin.split("==") for pin in pins.split())}


def installed_versions(shell, requirements, python):
    """Return the version of each requirement in the environment of a Python, by name."""
    listed = json.loads(shell(UV, "pip", "list", "--format=json", "--python", python))
    versions = {canonicalize_name(package["name"]): Version(package["version"]) for package in listed}
    return {name: versions[name] for name in lower_bounds(requirements)}
