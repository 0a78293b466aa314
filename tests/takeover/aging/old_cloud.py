"""The interface through which oddities change a Nova cloud, and state what an import must make of it."""

import json
from contextlib import ExitStack, closing, contextmanager
from uuid import UUID

import sqlalchemy as sa

LONG_AGO = "2017-03-01 10:00:00"
ZERO_UUID = "00000000-0000-0000-0000-000000000000"
API = "nova_api"
_IN_API_DATABASE = ("instance_mappings", "request_specs", "instance_group_member", "build_requests")


class Database:
    """One database on MariaDB or SQLite. `where` is a dictionary of columns and the values that they must equal."""

    def __init__(self, url):
        self._engine = sa.create_engine(url, isolation_level="AUTOCOMMIT")
        if self._engine.name == "sqlite":
            self.sql("PRAGMA synchronous = OFF")

    def close(self):
        self._engine.dispose()

    def sql(self, statement, /, **values):
        """Run a statement. Return its rows as dictionaries, or else the id that it has generated."""
        with self._engine.begin() as connection:
            result = connection.execute(sa.text(statement), values)
            return [dict(row) for row in result.mappings()] if result.returns_rows else result.lastrowid

    def select(self, table, /, **where):
        return self._filter(f"SELECT * FROM {table}", where)

    def insert(self, table, /, **row):
        columns, marks = ", ".join(f"`{name}`" for name in row), ", ".join(f":{name}" for name in row)
        return self.sql(f"INSERT INTO {table} ({columns}) VALUES ({marks})", **row)

    def insert_like(self, table, row, /, **changes):
        """Insert a row again, with a new id and some other values."""
        return self.insert(table, **{name: value for name, value in row.items() if name != "id"} | changes)

    def update(self, table, where, /, **values):
        self._filter(f"UPDATE {table} SET {', '.join(f'`{name}` = :{name}' for name in values)}", where, values)

    def delete(self, table, /, **where):
        self._filter(f"DELETE FROM {table}", where)

    def soft_delete(self, table, /, **where):
        self._filter(f"UPDATE {table} SET deleted = id, deleted_at = '{LONG_AGO}'", where)

    def _filter(self, statement, where, values=None):
        conditions = " AND ".join(["1 = 1", *(f"`{name}` = :where_{name}" for name in where)])
        wanted = {f"where_{name}": value for name, value in where.items()}
        return self.sql(f"{statement} WHERE {conditions}", **wanted, **values or {})


@contextmanager
def open_databases(url_of, names):
    """Yield a Database for each name."""
    with ExitStack() as stack:
        yield {name: stack.enter_context(closing(Database(url_of(name)))) for name in names}


def get_fields(document):
    """Return the fields of one of Nova's serialized objects."""
    return document["nova_object.data"]


def serialize(kind, version, /, **fields):
    """Return an object as Nova serializes it."""
    names = {"name": kind, "namespace": "nova", "version": version, "data": fields}
    return {f"nova_object.{name}": value for name, value in names.items()}


def downgrade(document, version, *added_later):
    """Change a serialized object into one of an earlier version."""
    document["nova_object.version"] = version
    document.pop("nova_object.changes", None)
    for name in added_later:
        get_fields(document).pop(name, None)


class Server:
    """A server as it was before any oddity. Methods work on its rows in a table of its cell or of the API database.

    expected: the facts that `expectations.describe` must find in the copy.
    only_listed: Nova has it in its lists, and responds to a request for it with 404.
    has_unbound_port: Neutron has no usable binding for one of its ports.
    supported_property: the name and a usable value of an image property whose value Kilonova does not support.
    operable: whether the simulated hosts can start its guest, and Neutron and Cinder accept requests for it.
    """

    def __init__(self, cloud, cell, row):
        self.cloud, self.cell, self.row, self.uuid, self.host = cloud, cell, row, row["uuid"], row["host"]
        self.deleted, self.operable = bool(row["deleted"]), row["vm_state"] != "error"
        self.only_listed, self.has_unbound_port, self.supported_property = False, False, None
        self.vifs = json.loads(self.select("instance_info_caches")[0]["network_info"] or "[]")
        self.volumes = [one for one in self.select("block_device_mapping", deleted=0) if one["volume_id"]]
        self.data_volume = next((one for one in self.volumes if one["boot_index"] != 0), None)
        self.migrations, self.groups = self.select("migrations"), self.select("instance_group_member")
        self.expected = {"deleted": self.deleted}
        if not self.deleted:
            self.expect(**{name: row[name] for name in ("host", "node", "vcpus", "memory_mb", "key_name", "vm_state")})
            self.expect(
                task_state=None,
                is_mapped=True,
                has_node=bool(self.host),
                requested_memory_mb=row["memory_mb"],
                ports=[vif["id"] for vif in self.vifs],
                volumes={one["volume_id"]: [one["attachment_id"]] for one in self.volumes},
                metadata={one["key"]: one["value"] for one in self.select("instance_metadata", deleted=0)},
                groups=len(self.groups),
                open_migrations=0,
            )

    def __str__(self):
        return self.row["display_name"]

    def expect(self, **facts):
        self.expected |= facts

    def select(self, table, /, **where):
        database, key = self._locate(table)
        return database.select(table, **key, **where)

    def insert(self, table, /, **row):
        database, key = self._locate(table)
        return database.insert(
            table, **{"created_at": LONG_AGO} | key | ({"deleted": 0} if database is self.cell else {}) | row
        )

    def update(self, table, /, **values):
        database, key = self._locate(table)
        database.update(table, key, **values)

    def delete(self, table, /, **where):
        database, key = self._locate(table)
        database.delete(table, **key, **where)

    def set(self, **values):
        self.update("instances", **values)

    def set_system_metadata(self, **values):
        for key, value in values.items():
            self.delete("instance_system_metadata", key=key)
            self.insert("instance_system_metadata", key=key, value=value)

    @contextmanager
    def edit(self, table, column):
        """Yield the JSON document of a column, and store it again."""
        document = json.loads(self.select(table)[0][column])
        yield document
        self.update(table, **{column: json.dumps(document)})

    @contextmanager
    def edit_spec(self):
        """Yield the fields of the request spec, and store them again."""
        with self.edit("request_specs", "spec") as document:
            document.pop("nova_object.changes", None)
            yield get_fields(document)

    def find_other_node(self):
        """Return a compute node of the server's cell that is not its own."""
        return next(node for node in self.cloud.nodes[self.cell] if node["host"] != self.host)

    def _locate(self, table):
        key = {"uuid" if table == "instances" else "instance_uuid": self.uuid}
        return self.cloud.api if table in _IN_API_DATABASE else self.cell, key


class OldCloud:
    """Nova's databases with its Neutron and Cinder.

    databases: Nova's and Placement's by name. `cell` is the first cell's.
    neighbours: changes Neutron and Cinder without telling Nova, with `delete_port`, `update_port`, `free_volume`,
    `delete_volume`, `set_volume_status` and `add_attachment`.
    queries: for the copy, statements with the database and the rows that they must return.
    """

    def __init__(self, databases, neighbours, random):
        self.databases, self.neighbours, self.random, self.queries = databases, neighbours, random, []
        self.api, self.placement = databases[API], databases["placement"]
        self.cell, self.cell0 = databases["nova"], databases["nova_cell0"]
        self.cells = [database for name, database in databases.items() if name not in (API, "placement")]
        self.nodes = {cell: sorted(cell.select("compute_nodes"), key=lambda row: row["host"]) for cell in self.cells}
        servers = [Server(self, cell, row) for cell in self.cells for row in cell.select("instances")]
        self.servers = sorted(servers, key=lambda server: (str(server), server.host or "", server.row["id"]))
        self.project, self.user = (self.servers[0].row[name] for name in ("project_id", "user_id"))
        self.cell_id = self.api.select("cell_mappings", name="cell1")[0]["id"]

    def new_uuid(self):
        return str(UUID(int=self.random.getrandbits(128), version=4))

    def expect(self, database, statement, *rows):
        """State which rows a query of the copy returns. database: `api` or `cell1`."""
        self.queries.append((database, statement, list(rows)))

    def find_server(self, uuid):
        found = [server for server in self.servers if server.uuid == uuid]
        assert found, "Nova has no such server"
        return found[0]
