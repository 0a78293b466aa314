"""New databases of real Nova for an export, and a process that reads them with Nova's own classes."""

import json
import subprocess
from pathlib import Path

from tests.openstack.access import ETC, output
from tests.takeover.aging.real_nova import PROGRAMS
from tests.takeover.deployment import get_url

DATABASES = ("back_api", "back_cell0", "back")


class NewNova:
    def __init__(self, mariadb):
        self._mariadb, self.file = mariadb, ETC / "back.conf"
        urls = f"[api_database]\nconnection = {get_url('back_api')}\n[database]\nconnection = {get_url('back')}\n"
        self.file.write_text(f"{(ETC / 'nova.conf').read_text()}{urls}[cache]\nenabled = false\n")
        if not mariadb.is_saved(DATABASES[-1]):
            self._create()
        words = (PROGRAMS / "python", Path(__file__).with_name("export_reader.py"), self.file)
        self._reader = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def close(self):
        self._reader.communicate()

    def reset(self):
        self._mariadb.restore(*DATABASES)

    def read(self):
        """Return what `nova_objects` prints. Raises AssertionError if Nova cannot read a server."""
        print(file=self._reader.stdin, flush=True)
        result = json.loads(self._reader.stdout.readline())
        assert "error" not in result, result["error"]
        return result

    def _create(self):
        for database in DATABASES:
            self._mariadb.create(database, "CHARACTER SET utf8mb3")
        for command in ("api_db sync", "cell_v2 map_cell0", "cell_v2 create_cell --name cell1", "db sync"):
            output(PROGRAMS / "nova-manage", "--config-file", self.file, *command.split())
        self._mariadb.save(*DATABASES)
