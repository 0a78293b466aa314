"""`agent.db` and `guests.db` state their format. Files without one are opened, and newer ones are left as they are."""

import os
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from kilonova.agent.persistent_state import AgentState
from kilonova.sql.local_store import FileNewer
from kilonova.virt.simulated.store import GuestStore
from tests.upgrade.released_state import unpack
from tools.released import environment_of, release_names

FILES = {"agent.db": lambda path: AgentState(path.parent), "guests.db": lambda path: GuestStore(str(path))}


def query(path, statement):
    with closing(sqlite3.connect(path, isolation_level=None)) as db:
        return db.execute(statement).fetchall()


@pytest.mark.parametrize("release", release_names())
@pytest.mark.parametrize(("name", "table"), [("agent.db", "verbs"), ("guests.db", "guests")])
def test_a_file_of_a_release_keeps_its_rows_and_gets_the_format(release, name, table, tmp_path):
    unpack(release, tmp_path)
    path = tmp_path / "state" / name
    rows = query(path, f"SELECT * FROM {table}")
    FILES[name](path).close()
    assert query(path, "SELECT version FROM file_format") == [(1,)]
    assert query(path, f"SELECT * FROM {table}") == rows != []


@pytest.mark.parametrize("name", FILES)
def test_a_file_of_a_newer_format_is_refused_and_unchanged(name, tmp_path):
    path = tmp_path / name
    query(path, "CREATE TABLE file_format AS SELECT 1 AS one, 2 AS version")
    content = path.read_bytes()
    with pytest.raises(FileNewer, match=f"{name} has format 2, and this version of Kilonova reads formats up to 1"):
        FILES[name](path)
    assert (path.read_bytes(), list(tmp_path.iterdir())) == (content, [path])


@pytest.mark.full
@pytest.mark.parametrize("release", release_names())
def test_a_release_still_uses_files_that_state_their_format(release, code_of, tmp_path):
    for name, open_file in FILES.items():
        open_file(tmp_path / name).close()
    program = (
        "from kilonova.agent.persistent_state import AgentState; from kilonova.virt.simulated.store import GuestStore;"
        "AgentState('.').set_value('by', 'release'); assert GuestStore('guests.db').list_guests('host') == []"
    )
    if release in ("66f92a6", "cd224b9"):
        program = (
            "from kilonova.agent.state import AgentState; from kilonova.virt.simulated_store import GuestStore;"
            "AgentState('.').keep_fact('by', 'release'); assert GuestStore('guests.db').on('host') == []"
        )
    environment = os.environ | environment_of(code_of(release))
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, env=environment, check=True)
    assert query(tmp_path / "agent.db", "SELECT value, version FROM facts, file_format") == [("release", 1)]
