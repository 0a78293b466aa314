"""The software bill of materials of a release, in the format CycloneDX 1.6.

It lists the Python packages of requirements/runtime.lock, and the browser libraries inside the wheel, whose versions
and licences are in the table "Programs for browsers" of docs/contributing/decisions/dependencies.md.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from datetime import UTC, datetime
from importlib import metadata
from pathlib import Path
from typing import Any, Final
from urllib.parse import quote

Component = dict[str, Any]

_LOCKED: Final = re.compile(r"^([\w-]+)==(\S+)(?: ; (.+))? \\$", re.MULTILINE)
_VENDORED: Final = re.compile(r"^\| \[.+?\]\(\S+/package/(\S+)\) \| (\S+) \| (.+?) \|", re.MULTILINE)


def build_sbom(root: Path, version: str, timestamp: int) -> dict[str, Any]:
    """Build the CycloneDX bill of materials for a source tree. timestamp: seconds since 1970."""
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
        "components": [*_list_python_packages(root), *_list_browser_libraries(root)],
    }


def _list_python_packages(root: Path) -> Iterator[Component]:
    for name, version, marker in _LOCKED.findall((root / "requirements/runtime.lock").read_text()):
        condition = {"properties": [{"name": "kilonova:environment-marker", "value": marker}]} if marker else {}
        yield _build_component("pypi", name, version, _read_licences(name, version)) | condition


def _list_browser_libraries(root: Path) -> Iterator[Component]:
    page = (root / "docs/contributing/decisions/dependencies.md").read_text(encoding="utf-8")
    section = page.split("\n## Programs for browsers\n")[1].partition("\n## ")[0]
    for name, version, licence in _VENDORED.findall(section):
        yield _build_component("npm", name, version, [{"expression": licence}])


def _build_component(registry: str, name: str, version: str, licences: list[dict[str, Any]]) -> Component:
    purl = f"pkg:{registry}/{quote(name)}@{version}"
    return {"type": "library", "bom-ref": purl, "name": name, "version": version, "purl": purl, "licenses": licences}


def _read_licences(name: str, version: str) -> list[dict[str, Any]]:
    """Return the licences in a package's metadata; none if only another Python version installs the package."""
    fields = next((found.metadata for found in metadata.distributions(name=name) if found.version == version), None)
    if fields is None:
        return []
    if "License-Expression" in fields:
        return [{"expression": fields["License-Expression"]}]
    classified = [line.split(" :: ")[-1] for line in fields.get_all("Classifier", []) if line.startswith("License ::")]
    names = classified or [text.partition("\n")[0] for text in fields.get_all("License", [])]
    return [{"license": {"name": licence}} for licence in names]
