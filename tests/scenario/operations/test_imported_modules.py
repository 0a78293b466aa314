"""The start of a process imports a limited number of Kilonova's modules, and only the large libraries that it needs.

The modules of libraries are not counted, because their number depends on the versions. If a limit is exceeded, postpone
the new import (`kilonova/core/lazy_imports.py`), or raise the limit if the start needs it.
"""

import subprocess
import sys

import pytest

from tests.support.cloud_process import NETWORKS, up

pytestmark = pytest.mark.smoke
LARGE = {
    "alembic", "click", "cryptography", "jsonschema", "keystoneauth1", "keystonemiddleware", "msgspec", "netaddr",
    "numpy", "openstack", "oslo_config", "oslo_messaging", "oslo_policy", "oslo_utils.strutils", "requests", "rfc3986",
    "rich", "sqlalchemy", "urllib3", "uvicorn", "yaml",
}  # fmt: skip
# It records the main thread only, because the progress of other threads differs between runs.
PROGRAM = """
import sys, threading

class Recorder:
    def find_spec(name, path=None, target=None):
        if threading.current_thread() is threading.main_thread():
            print("imports", name, file=sys.stderr, flush=True)

sys.meta_path.insert(0, Recorder)
from kilonova.core import lazy_imports
"""
COMMAND = f"""{PROGRAM}
from kilonova.cmd.main import script
if sys.argv[1] == "up":
    from kilonova.cmd.cloud import up
    up._PRELOAD_AFTER = 3600
script()
"""
UP = {"cryptography", "msgspec", "netaddr", "oslo_config", "oslo_policy", "rfc3986", "sqlalchemy", "uvicorn", "yaml"}
SERVICE = "kilonova.cmd.support.service_process, kilonova.conf.review"


def check(output, limit, libraries):
    names = {line.split()[1] for line in output.splitlines() if line.startswith("imports ")}
    assert names & LARGE <= libraries
    own = sum(name.startswith("kilonova.") for name in names)
    assert own <= limit
    assert own > 0.8 * limit, "Lower the limit."


def test_up_and_status(tmp_path):
    command = [sys.executable, "-c", COMMAND]
    for _start in ("first", "second"):
        with up(tmp_path / "state", *NETWORKS, command=command) as cloud:
            check(cloud.said(), 870, UP)
            words = ["status", "--state-dir", cloud.state_dir]
            status = subprocess.run([*command, *words], capture_output=True, text=True, check=True)
    assert status.stdout.endswith("problems     none\n")
    check(status.stderr, 30, set())


@pytest.mark.parametrize(
    ("modules", "limit"),
    [
        (f"{SERVICE}, kilonova.wiring.agent, kilonova.virt.simulated.driver", 310),
        (f"{SERVICE}, kilonova.wiring.scheduler", 415),
        (f"{SERVICE}, kilonova.wiring.conductor", 605),
        ("kilonova.wsgi.compute", 605),
        ("kilonova.wsgi.placement", 225),
    ],
    ids=["agent", "scheduler", "conductor", "api", "placement"],
)
def test_a_separate_service(modules, limit):
    """tests/unit/wiring/test_imports.py checks their libraries."""
    program = f"{PROGRAM}\nimport {modules}\nlazy_imports.load_postponed()"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True)
    check(done.stderr, limit, LARGE)
