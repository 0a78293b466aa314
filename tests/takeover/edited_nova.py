"""The recorded Nova in SQLite files, with rows that its fake driver cannot make: NUMA, PCI, and hosts that are down."""

import json
import sqlite3
from contextlib import closing
from uuid import uuid4

from tests.takeover import recorded

CELLS = {"cell0": "nova_cell0", "cell1": "nova", "cell2": "nova_cell2"}
GPUS = ("0000:81:00.0", "0000:82:00.0", "0000:83:00.0")


def _wrap(**fields):
    return {"nova_object.data": fields}


class EditedNova:
    def __init__(self, directory):
        self.directory = directory
        recorded.restore(self.get_url)

    def get_url(self, database):
        return f"sqlite:///{self.directory / database}.db"

    def sql(self, database, statement, *values):
        with closing(sqlite3.connect(self.directory / f"{database}.db")) as connection, connection:
            return connection.execute(statement, values).fetchall()

    def insert(self, database, table, **row):
        marks = ", ".join("?" * len(row))
        self.sql(
            database, f"INSERT INTO {table} ({', '.join(f'`{name}`' for name in row)}) VALUES ({marks})", *row.values()
        )
        return self.sql(database, f"SELECT max(rowid) FROM {table}")[0][0]

    def find_servers(self, database, name, host="%"):
        statement = "SELECT uuid FROM instances WHERE display_name LIKE ? AND host LIKE ? AND deleted = 0 ORDER BY id"
        return [row[0] for row in self.sql(database, statement, name, host)]

    def list_options(self, conf, *, cells=tuple(CELLS)):
        """Return the options of `kilonova up` for these files."""
        urls = ("--api-database", self.get_url("nova_api"), "--placement-database", self.get_url("placement"))
        return ["--from-nova", conf, *urls, *(f"--cell-database={cell}={self.get_url(CELLS[cell])}" for cell in cells)]

    def add_flavor(self, name, vcpus, specs):
        sizes = {"vcpus": vcpus, "memory_mb": 512, "root_gb": 1, "ephemeral_gb": 0, "swap": 0}
        key = self.insert("nova_api", "flavors", name=name, flavorid=name, is_public=1, disabled=0, **sizes)
        for spec, value in specs.items():
            self.insert("nova_api", "flavor_extra_specs", flavor_id=key, key=spec, value=value)

    def add_numa(self, host, server):
        """Give a host of cell1 two NUMA cells with four dedicated CPUs each, and pin the server to CPU 12.

        Placement does not learn of the pinned CPU, so only the host's topology can tell.
        """
        cells = [
            _wrap(
                id=number, cpuset=list(range(first, first + 12)), pcpuset=list(range(first + 12, first + 16)),
                memory=98304, siblings=[[cpu] for cpu in range(first, first + 16)], socket=number,
                mempages=[_wrap(size_kb=4, total=24_000_000), _wrap(size_kb=2048, total=600, reserved=200 * number)],
            )
            for number, first in enumerate((0, 16))
        ]  # fmt: skip
        self.sql(
            "nova", "UPDATE compute_nodes SET numa_topology = ? WHERE host = ?", json.dumps(_wrap(cells=cells)), host
        )
        pinned = _wrap(id=0, cpuset=[], pcpuset=[0], memory=192, cpu_policy="dedicated", cpu_pinning_raw={"0": 12})
        topology = json.dumps(_wrap(cells=[pinned]))
        self.sql("nova", "UPDATE instance_extra SET numa_topology = ? WHERE instance_uuid = ?", topology, server)
        self._add_inventory(self._find_provider(host), "PCPU", 8)

    def add_gpus(self, host, server):
        """Give a host of cell1 three GPUs with providers. The server has the first, without an allocation."""
        ((node,),), root = (
            self.sql("nova", "SELECT id FROM compute_nodes WHERE host = ?", host),
            self._find_provider(host),
        )
        self.insert("placement", "resource_classes", id=10001, name="CUSTOM_PCI_10DE_20B5")
        kind = {"vendor_id": "10de", "product_id": "20b5", "numa_node": 0}
        for address, user in zip(GPUS, (server, None, None), strict=True):
            row = {"address": address, "dev_type": "type-PCI", "label": "gpu", "extra_info": "{}", "deleted": 0}
            state = {"instance_uuid": user, "status": "allocated" if user else "available"}
            self.insert("nova", "pci_devices", compute_node_id=node, **kind, **row, **state)
            tree = {"root_provider_id": root, "parent_provider_id": root, "generation": 1}
            card = self.insert("placement", "resource_providers", uuid=str(uuid4()), name=f"{host}_{address}", **tree)
            self._add_inventory(card, "CUSTOM_PCI_10DE_20B5", 1)
        pools = [_wrap(**kind, count=1, tags={"address": address, "live_migratable": "true"}) for address in GPUS[1:]]
        self.sql("nova", "UPDATE compute_nodes SET pci_stats = ? WHERE id = ?", json.dumps(_wrap(objects=pools)), node)

    def _find_provider(self, name):
        return self.sql("placement", "SELECT id FROM resource_providers WHERE name = ?", name)[0][0]

    def _add_inventory(self, provider, name, total):
        ((kind,),) = self.sql("placement", "SELECT id FROM resource_classes WHERE name = ?", name)
        units = {"total": total, "reserved": 0, "min_unit": 1, "max_unit": total, "step_size": 1, "allocation_ratio": 1}
        self.insert("placement", "inventories", resource_provider_id=provider, resource_class_id=kind, **units)
