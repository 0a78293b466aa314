"""The software bills of materials of a release, in the format CycloneDX 1.6.

That of the wheel lists the Python packages of requirements/runtime.lock, and the others the packages that are found in
their artifact. All list the browser libraries inside the wheel, whose versions and licences are in the table "Programs
for browsers" of docs/contributing/decisions/dependencies.md.
"""

from __future__ import annotations

import json
import re
import subprocess
import tarfile
import tomllib
from collections import ChainMap
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from email import message_from_string
from email.message import Message
from importlib import metadata
from pathlib import Path
from typing import IO, Any, Final
from urllib.parse import quote

from tools.programs import Failure

Component = dict[str, Any]

_LOCKED: Final = re.compile(r"^([\w-]+)==(\S+)(?: ; (.+))? \\$", re.MULTILINE)
_VENDORED: Final = re.compile(r"^\| \[.+?\]\(\S+/package/(\S+)\) \| (\S+) \| (.+?) \|", re.MULTILINE)
_PACKAGE_LIST: Final = re.compile(r".*\.dist-info/METADATA|(\./)?var/lib/dpkg/status")


def build_sbom(root: Path, version: str, timestamp: int, packages: Iterable[Component]) -> dict[str, Any]:
    """Build the bill of materials for an artifact of a source tree. timestamp: seconds since 1970."""
    project = tomllib.loads((root / "pyproject.toml").read_text())["project"]
    product = {
        "type": "application",
        "name": project["name"],
        "version": version,
        "description": project["description"],
        "licenses": [{"expression": project["license"]}],
    }
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"timestamp": datetime.fromtimestamp(timestamp, UTC).isoformat(), "component": product},
        "components": [*packages, *_list_browser_libraries(root)],
    }


def list_locked(root: Path) -> Iterator[Component]:
    """List the packages that are installed with the wheel."""
    for name, version, marker in _LOCKED.findall((root / "requirements/runtime.lock").read_text()):
        condition = {"properties": [{"name": "kilonova:environment-marker", "value": marker}]} if marker else {}
        installed = [found.metadata for found in metadata.distributions(name=name) if found.version == version]
        licences = _read_licences(installed[0]) if installed else []  # else it is for another Python version
        yield _build_component("pypi", name, version, licences) | condition


def list_in_debian_package(package: Path) -> list[Component]:
    """List the Python packages in a Debian package. Raises Failure if it cannot be read."""
    with subprocess.Popen(["dpkg-deb", "--fsys-tarfile", package], stdout=subprocess.PIPE) as process:
        assert process.stdout
        files = _read_package_lists(process.stdout)
        process.stdout.read()
    if process.returncode:
        raise Failure(f"{package.name} cannot be read.")
    return _list_installed(files.items())


def list_in_images(archive: Path) -> list[Component]:
    """List the Python and Debian packages in any image of a docker-archive."""
    with tarfile.open(archive) as opened:

        def open_member(name: str) -> IO[bytes]:
            file = opened.extractfile(name)
            assert file
            return file

        images = [image["Layers"] for image in json.load(open_member("manifest.json"))]
        layers = {name: _read_package_lists(open_member(name)) for name in set().union(*images)}
    merged = [ChainMap(*(layers[name] for name in reversed(image))) for image in images]
    return _list_installed({file for files in merged for file in files.items()})


def _read_package_lists(archive: IO[bytes]) -> dict[str, str]:
    """Return the files of a tar archive that describe installed packages, by path."""
    with tarfile.open(fileobj=archive, mode="r|*") as opened:
        return {
            member.name: file.read().decode(errors="replace")
            for member in opened
            if member.isfile() and _PACKAGE_LIST.fullmatch(member.name) and (file := opened.extractfile(member))
        }


def _list_installed(files: Iterable[tuple[str, str]]) -> list[Component]:
    found = {component["purl"]: component for path, text in files for component in _parse_package_list(path, text)}
    return [found[purl] for purl in sorted(found) if found[purl]["name"] != "kilonova"]


def _parse_package_list(path: str, text: str) -> Iterator[Component]:
    if path.endswith("METADATA"):
        fields = message_from_string(text)
        name = re.sub(r"[-_.]+", "-", fields["Name"]).lower()
        yield _build_component("pypi", name, fields["Version"], _read_licences(fields))
        return
    for fields in map(message_from_string, text.split("\n\n")):
        if fields["Status"] == "install ok installed":
            yield _build_component("deb/debian", fields["Package"], fields["Version"], [])


def _list_browser_libraries(root: Path) -> Iterator[Component]:
    page = (root / "docs/contributing/decisions/dependencies.md").read_text(encoding="utf-8")
    section = page.split("\n## Programs for browsers\n")[1].partition("\n## ")[0]
    for name, version, licence in _VENDORED.findall(section):
        yield _build_component("npm", name, version, [{"expression": licence}])


def _build_component(registry: str, name: str, version: str, licences: list[dict[str, Any]]) -> Component:
    purl = f"pkg:{registry}/{quote(name)}@{quote(version, safe=':')}"
    return {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl, "licenses": licences}


def _read_licences(fields: Message | metadata.PackageMetadata) -> list[dict[str, Any]]:
    if "License-Expression" in fields:
        return [{"expression": fields["License-Expression"]}]
    classified = [line.split(" :: ")[-1] for line in fields.get_all("Classifier", []) if line.startswith("License ::")]
    names = classified or [text.partition("\n")[0] for text in fields.get_all("License", [])]
    return [{"license": {"name": licence}} for licence in names]
