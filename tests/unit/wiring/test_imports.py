"""Each process loads only the large libraries that it uses, and a WSGI worker is loaded before it takes requests."""

import subprocess
import sys

import pytest

from kilonova.wsgi.lazy_application import LazyApplication

pytestmark = pytest.mark.integration
LARGE = {"sqlalchemy", "sqlalchemy.dialects.postgresql", "numpy", "cryptography", "uvicorn", "alembic", "openstack"}
SERVICE = "kilonova.cmd.main, kilonova.cmd.support.service_process, kilonova.conf.review, kilonova.bus.amqp"


@pytest.mark.parametrize(
    ("modules", "needed"),
    [
        (f"{SERVICE}, kilonova.wiring.agent, kilonova.virt.simulated.driver", set()),
        (f"{SERVICE}, kilonova.wiring.scheduler", {"sqlalchemy", "numpy"}),
        (f"{SERVICE}, kilonova.wiring.conductor", {"sqlalchemy"}),
        ("kilonova.wsgi.compute", {"sqlalchemy", "cryptography"}),
        ("kilonova.wsgi.placement", {"sqlalchemy", "numpy"}),
    ],
    ids=["agent", "scheduler", "conductor", "api", "placement"],
)
def test_a_process_imports_no_large_library_that_it_does_not_use(modules, needed):
    loaded = subprocess.check_output([sys.executable, "-c", f"import sys, {modules}; print(*sys.modules)"], text=True)
    assert LARGE & set(loaded.split()) <= needed


def test_only_a_worker_builds_its_application_at_import(monkeypatch):
    built = []
    monkeypatch.setattr(LazyApplication, "_load_app", lambda self: built.append(self._name))
    LazyApplication("master", print)
    exec("create('gunicorn', print)", {"__name__": "gunicorn.workers.base", "create": LazyApplication})
    for worker in (0, 1):
        monkeypatch.setitem(sys.modules, "uwsgi", type("uwsgi", (), {"worker_id": lambda worker=worker: worker}))
        LazyApplication(f"uwsgi {worker}", print)
    assert built == ["gunicorn", "uwsgi 1"]
