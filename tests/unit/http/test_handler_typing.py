"""mypy refuses handlers and rows that do not fit each other: it runs once, on the snippets below."""

from __future__ import annotations

import re
import subprocess
import sys
from pathlib import Path
from typing import get_args, get_type_hints

import pytest

from kilonova.api.compute.operations import OPS

ROOT = Path(__file__).resolve().parents[3]
HEAVY = ("jsonschema", "numpy", "requests", "sqlalchemy")
"""Packages that the snippets do not need; reading them would take most of the time."""

SNIPPETS = """
from kilonova.http.app import HttpService
from kilonova.http.error_format import ComputeErrorFormat
from kilonova.http.operation import Op, Request

class Cloud:
    name: str

class Server:
    name: str

class Flavor:
    ram: int

CloudRequest = Request[Cloud, object]

def server_of(req: CloudRequest) -> Server:
    return Server()

def flavor_of(req: CloudRequest) -> Flavor:
    return Flavor()

def show(req: Request[Cloud, Server]) -> str:
    return req.api.name + req.target.name

def misspelt_context(req: CloudRequest) -> None:
    req.api.nothing  # refused: "Cloud" has no attribute "nothing"

def misspelt_target(req: Request[Cloud, Server]) -> None:
    req.target.bogus  # refused: "Server" has no attribute "bogus"

def no_target(req: CloudRequest) -> None:
    req.target.name  # refused: "object" has no attribute "name"

def no_types(req: Request) -> None:  # refused: Missing type arguments for generic type "Request"
    pass

GOOD = (Op("GET", "/servers/{id}", show, target=server_of), Op("GET", "/servers", no_target))
BAD = (
    Op("GET", "/flavors/{id}", show, target=flavor_of),  # refused: Cannot infer value of type parameter "Target"
)
good = HttpService("compute", GOOD, Cloud(), ComputeErrorFormat())
bad = HttpService("compute", GOOD, Flavor(), ComputeErrorFormat())  # refused: Cannot infer value of type parameter
"""
CONFIGURATION = "[mypy]\nstrict = true\nfollow_imports = silent\n" + "".join(
    f"[mypy-{package}.*]\nfollow_imports = skip\n" for package in HEAVY
)


@pytest.mark.integration  # needs mypy
def test_misspelt_attributes_and_rows_that_do_not_fit_are_refused(tmp_path: Path) -> None:
    (tmp_path / "mypy.ini").write_text(CONFIGURATION)
    (tmp_path / "snippets.py").write_text(SNIPPETS)
    command = [sys.executable, "-m", "mypy", "--config-file", "mypy.ini", "--no-error-summary", "snippets.py"]
    done = subprocess.run(command, cwd=tmp_path, env={"MYPYPATH": str(ROOT)}, capture_output=True, text=True)
    found = dict(re.findall(r"^snippets\.py:(\d+): error: (.*)$", done.stdout, re.MULTILINE))
    wanted = {
        str(number): line.partition("# refused: ")[2]
        for number, line in enumerate(SNIPPETS.splitlines(), 1)
        if "# refused: " in line
    }
    assert found.keys() == wanted.keys(), done.stdout + done.stderr
    for number, message in wanted.items():
        assert found[number].startswith(message)


def test_a_handler_that_reads_a_target_has_a_row_that_finds_one() -> None:
    """An operation may omit `target`, so mypy cannot check this."""
    assert [f"{op.method} {op.path}" for op in OPS if op.target is None and _wants_target(op.handler)] == []


def _wants_target(handler: object) -> bool:
    (request,) = (kind for name, kind in get_type_hints(handler).items() if name == "req")
    return get_args(request)[1] is not object
