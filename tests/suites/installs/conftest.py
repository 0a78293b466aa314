"""A wheel, and a package index on the loopback address with Kilonova and the locked versions of its dependencies."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer

import pytest
from packaging.utils import canonicalize_name

from tests.suites.installs import unlocked
from tools.distribution import ROOT, build
from tools.programs import run


class _Files(SimpleHTTPRequestHandler):
    def log_message(self, format: str, *args: object) -> None:
        """Log no requests."""


@pytest.fixture(scope="session")
def index(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """The URL of the index. Listings of a folder for each project are all that PEP 503 asks for."""
    folder = tmp_path_factory.mktemp("index")
    for wanted in (f"--requirement={ROOT}/requirements/runtime.lock", "pip"):  # pipx installs a pip of its own
        for python in (sys.executable, unlocked.find_python(unlocked.OLDEST)):  # the container has the oldest
            run(folder, sys.executable, "-m", "pip", "--python", python, "download", "--no-deps", wanted)
    for file in list(folder.iterdir()):
        project = folder / canonicalize_name(file.name.partition("-")[0])
        project.mkdir(exist_ok=True)
        file.rename(project / file.name)
    build(ROOT, folder / "kilonova")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(_Files, directory=str(folder))) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.fixture(scope="session")
def wheel(tmp_path_factory):
    """The path of a wheel of the working tree."""
    return next(file for file in build(ROOT, tmp_path_factory.mktemp("dist")) if file.suffix == ".whl")
