"""Runs the commands of a takeover on databases alone: the recorded Nova's, and Kilonova's. No service runs.

As a program, it is the `kilonova` command without Neutron, Cinder and Placement.
"""

import io
import json
import sys
from contextlib import redirect_stderr, redirect_stdout
from functools import cached_property
from unittest import mock

import sqlalchemy as sa

from kilonova.cmd.main import main
from kilonova.cmd.takeover import deployments
from kilonova.takeover import records
from kilonova.takeover.importing.neighbours import Neighbours
from kilonova.takeover.importing.server_reading import SERVER_COLUMNS
from tests.takeover.recorded_neighbours import RecordedNeighbours
from tests.takeover.shelved_images import ProtectedImages

CELLS = {"cell0": "nova_cell0", "cell1": "nova", "cell2": "nova_cell2"}
OWN_DATABASES = ("api", *CELLS, "placement_copy")
_COMMON = """[DEFAULT]
report_interval = 1
transport_url = rabbit://127.0.0.1:9/{vhost}
[keystone_authtoken]
auth_type = password
auth_url = http://127.0.0.1:9/v3
username = nova
password = secret
project_name = service
[api_database]
connection = {api}
[database]
connection = {cell}
[placement_database]
connection = {placement}
"""

images = ProtectedImages()
"""The image service of all commands. A test that looks at it replaces it."""


def _run_offline(words, neighbours=None):
    connected = neighbours.connect() if neighbours else Neighbours()
    with (
        mock.patch.object(deployments, "connect_neighbours", return_value=connected),
        mock.patch.object(deployments, "connect_neutron", return_value=connected.neutron),
        mock.patch.object(deployments, "connect_images", return_value=images),
    ):
        return main([str(word) for word in words])


def run(*words, code=0, neighbours=None):
    """Run a command in this process. Return its standard output, or else its errors.

    neighbours: a RecordedNeighbours; by default the command has none.
    """
    with redirect_stdout(io.StringIO()) as output, redirect_stderr(io.StringIO()) as errors:
        ended = _run_offline(words, neighbours)
    assert ended == code, output.getvalue() + errors.getvalue()
    return output.getvalue() or errors.getvalue()


def locate(directory, prefix=""):
    """Return a function that returns the URL of an SQLite file in a directory by the database's name."""
    return lambda name: f"sqlite:///{directory}/{prefix}{name}.db"


def execute(url, statement, **values):
    """Run an SQL statement, and return its rows."""
    with sa.create_engine(url, poolclass=sa.NullPool).begin() as connection:
        result = connection.execute(sa.text(statement), values)
        return [tuple(row) for row in result] if result.returns_rows else []


def find_differences(before, after):
    """Return the tables or columns in which two dumps differ. The order of rows and JSON keys does not count."""

    def read(rows, column):
        values = [row[column] for row in rows]
        parsed = [json.loads(value) if column == "connection_info" and value else value for value in values]
        return sorted(json.dumps(value, default=str, sort_keys=True) for value in parsed)

    found = {name for (database, name), rows in before.items() if len(rows) != len(after[database, name])}
    for (database, name), rows in before.items():
        columns = rows[0] if rows and name not in ("takeover", "cell_mappings") else ()
        found |= {f"{name}.{column}" for column in columns if read(rows, column) != read(after[database, name], column)}
    return found - {"block_device_mapping.id", "instance_mappings.id", "request_specs.id"}  # generated


class Nova:
    """The databases of a Nova with the names of the recorded one's. url_of: returns the URL for a name."""

    def __init__(self, file, url_of):
        self.file, self.url_of = file, url_of
        urls = {"api": url_of("nova_api"), "cell": url_of("nova"), "placement": url_of("placement")}
        file.write_text(_COMMON.format(vhost="nova", **urls))
        self.cell_options = [f"--cell-database={cell}={url_of(name)}" for cell, name in CELLS.items()]

    @cached_property
    def neighbours(self):
        return RecordedNeighbours()

    def sql(self, database, statement, **values):
        return execute(self.url_of(database), statement, **values)

    def find(self, name):
        """Return the UUID of a server in the first cell."""
        return self.sql("nova", "SELECT uuid FROM instances WHERE display_name = :name ORDER BY id DESC", name=name)[0][
            0
        ]

    def end_tasks(self):
        """Change the rows as an unrescue and the confirmation of a resize do, so that nothing blocks the switch."""
        for database in ("nova", "nova_cell2"):
            self.sql(database, "UPDATE instances SET vm_state = 'active' WHERE vm_state IN ('rescued', 'resized')")
            self.sql(database, "UPDATE migrations SET status = 'confirmed' WHERE status = 'finished'")
            self.sql(database, "UPDATE instance_extra SET migration_context = NULL")

    def archive(self, server):
        """Remove a server of the first cell, as `nova-manage db archive_deleted_rows` does after its deletion."""
        actions = "SELECT id FROM instance_actions WHERE instance_uuid = :id"
        self.sql("nova", f"DELETE FROM instance_actions_events WHERE action_id IN ({actions})", id=server)
        columns = "id, uuid, deleted"
        self.sql(
            "nova",
            f"INSERT INTO shadow_instances ({columns}) SELECT {columns} FROM instances WHERE uuid = :id",
            id=server,
        )
        for table, column in (SERVER_COLUMNS | {"instances": "uuid"}).items():
            self.sql("nova", f"DELETE FROM {table} WHERE {column} = :id", id=server)
        for table in ("instance_mappings", "request_specs"):
            self.sql("nova_api", f"DELETE FROM {table} WHERE instance_uuid = :id", id=server)

    def check(self, *options, code=0):
        words = ("--config-file", self.file, *self.cell_options, "--dry-run", "-f", "json", *options)
        return json.loads(run("import", "nova", *words, code=code, neighbours=self.neighbours))


class Kilonova:
    """The databases of OWN_DATABASES. `create` makes their tables."""

    def __init__(self, file, url_of):
        self.file, self.url_of = file, url_of
        urls = {"api": url_of("api"), "cell": url_of("cell1"), "placement": url_of("placement_copy")}
        file.write_text(_COMMON.format(vhost="cell1", **urls))

    def create(self):
        config = ("--config-file", self.file)
        run("db", "sync", *config)
        run("cell", "map_cell0", "--database_connection", self.url_of("cell0"), *config)
        for cell in ("cell1", "cell2"):
            urls = ("--database_connection", self.url_of(cell), "--transport-url", f"rabbit://127.0.0.1:9/{cell}")
            run("cell", "create_cell", "--name", cell, *urls, *config)
        run("db", "sync", *config)
        return self

    def sql(self, database, statement, **values):
        return execute(self.url_of(database), statement, **values)

    def list_import_words(self, nova, *options):
        return ["import", "nova", "--config-file", nova.file, *nova.cell_options, "--into", self.file, *options]

    def copy(self, nova, *options, code=0):
        return json.loads(
            run(*self.list_import_words(nova, "-f", "json", *options), code=code, neighbours=nova.neighbours)
        )

    def pass_comparison(self, placement_url="http://127.0.0.1:9/"):
        """Store what a comparison without differences stores."""
        summary = {"unexplained": 0, "nova_urls": [], "placement_url": placement_url}
        with deployments.open_kilonova(deployments.load([self.file])) as cells, cells.api.write() as connection:
            records.write_fact(connection, records.COMPARISON, summary)

    def export(self, nova, *options, code=0):
        words = ("--config-file", self.file, "--into", nova.file, *nova.cell_options, "-f", "json", *options)
        return json.loads(run("export", "nova", *words, code=code, neighbours=nova.neighbours))

    def dump(self):
        """Return the rows of the API database and the cells by (database, table), without the import's own tables."""
        tables = {}
        for database in ("api", *CELLS):
            metadata = sa.MetaData()
            with sa.create_engine(self.url_of(database), poolclass=sa.NullPool).connect() as connection:
                metadata.reflect(connection)
                for name in metadata.tables.keys() - {records.servers.name, records.facts.name}:
                    rows = connection.execute(metadata.tables[name].select()).mappings()
                    tables[database, name] = [dict(row) for row in rows]
        return tables


if __name__ == "__main__":
    sys.exit(_run_offline(sys.argv[1:]))
