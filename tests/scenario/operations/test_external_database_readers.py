"""Another process, such as a shell or backup tool, can open a running cloud's SQLite files without data loss."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.cloud import start_cloud
from tests.support.resources import boot, delete

_LOOK = (
    "import sqlite3, sys\n"
    "for path in sys.argv[1:]:\n"
    "    connection = sqlite3.connect(path)\n"
    "    connection.execute('SELECT count(*) FROM sqlite_master').fetchone()\n"
    "    connection.close()\n"
)


@pytest.mark.integration
def test_another_process_that_opens_the_databases_causes_no_data_loss(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state") as here:
        delete(here.demo, boot(here.demo.at("2.96"))["id"])
        files = sorted((tmp_path / "state").rglob("*.db"))
        logs = [path.with_name(f"{path.name}-wal") for path in files]
        assert all(log.exists() for log in logs)
        subprocess.run([sys.executable, "-c", _LOOK, *map(str, files)], check=True, timeout=60)
        assert [log.name for log in logs if not log.exists()] == []
        delete(here.demo, boot(here.demo.at("2.96"))["id"])
