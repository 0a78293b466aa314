"""Integrity checks and opening of an all-in-one cloud's databases."""

from __future__ import annotations

import logging
import os
import shutil
import threading
from collections import Counter
from pathlib import Path
from typing import Any, Final

from kilonova.all_in_one import database_templates
from kilonova.conf import database_urls
from kilonova.conf.all_in_one import AllInOneSettings
from kilonova.conf.groups.embedded import SERVICES
from kilonova.core import ids
from kilonova.core.concurrency import threads
from kilonova.core.errors import Conflict, Unavailable
from kilonova.sql import connectivity, file_integrity
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import format_error
from kilonova.sql.file_integrity import DatabaseFileDamaged
from kilonova.sql.urls import mask_password, parse

LOG = logging.getLogger(__name__)

_MIN_FREE_BYTES: Final = 8 * 1024**2  # bytes that a start may write


class DiskFull(Unavailable):
    code = "disk_full"
    message = "The disk of {path} is full ({free} MB are free): make room for the {wanted} MB that a start needs."


class DirectoryUnusable(Conflict):
    code = "directory_unusable"
    message = "The directory {path} cannot be used: {reason}. Let this user read and write it."


class Databases:
    """The databases of an all-in-one cloud: at their configured URLs, or else SQLite files in the state directory."""

    def __init__(self, settings: AllInOneSettings, conf: Any, placement_conf: Any) -> None:
        self.conf, self._settings, self._placement_conf = conf, settings, placement_conf
        self.opened: list[Database] = []
        self.placement: Database  # set by `open_placement`
        self._cloud_id = 0
        self._thread: threading.Thread | None = None

    # -- files

    def check(self) -> None:
        """Check the cloud's directories and database files before anything is opened, created or changed.

        Raises DiskFull, DirectoryUnusable, DatabaseFileUnusable or DatabaseFileDamaged; the last also for a file that
        is missing or belongs to another cloud.
        """
        self._check_directories()
        files = self._list_files()
        existing = [path for path in files if path.is_file() and path.stat().st_size]
        cloud_ids = {path: file_integrity.read_cloud_id(path) for path in existing}
        if files[-1].exists() or any(cloud_ids.values()):  # the first start was completed, so all files must exist
            for path in files:
                file_integrity.read_cloud_id(path)
        by_frequency = Counter(filter(None, cloud_ids.values())).most_common()
        self._cloud_id = by_frequency[0][0] if by_frequency else int(ids.new_hex()[:7], 16) + 1
        for path, number in cloud_ids.items():
            if number not in (0, self._cloud_id):
                raise DatabaseFileDamaged(path=str(path), problem="belongs to another cloud")
            if path.stat().st_size <= file_integrity.SMALL_FILE:
                file_integrity.check(path)

    def start(self) -> None:
        """Mark new files with the id of this cloud, and check large ones in a thread, which logs damage."""
        files = [] if self._settings.temporary else self._list_files()
        file_integrity.set_cloud_id(files, self._cloud_id)
        large = [path for path in files if path.stat().st_size > file_integrity.SMALL_FILE]
        if large:
            self._thread = threads.start("database-check", lambda: _check_files(large))

    def stop(self) -> None:
        """Do nothing, because a background check that is still running only reads."""

    def retire(self) -> None:
        """Close the databases permanently, because their files are about to be replaced or deleted."""
        for database in self.opened:
            database.retire()

    def list_external(self) -> list[str]:
        """Return the masked URLs of the open databases that are not files in the cloud's database directory."""
        own = set(self._settings.database_dir.absolute().glob("*.db"))
        return [mask_password(database.url) for database in self.opened if Path(database.url.database or "") not in own]

    def _list_files(self) -> list[Path]:
        """Return all SQLite files of the cloud. The list ends with the file that a first start creates last."""
        conf, directory = self.conf, self._settings.state_dir
        urls = [
            database_urls.get_url(conf, "api_database"),
            database_urls.get_cell0_url(conf),
            database_urls.get_url(conf, "database"),
            database_urls.get_url(self._placement_conf, "placement_database"),
            *(database_urls.get_embedded_url(conf, service) for service in SERVICES),
        ]
        parsed = [parse(url) for url in urls]
        named = [Path(url.database or "") for url in parsed if url.get_backend_name() == "sqlite"]
        if self._settings.twin:
            named += [self._settings.database_dir / name for name in self._settings.twin.cell_files.values()][1:]
        return [*named, directory / "guests.db", directory / "agent.db"]

    def _check_directories(self) -> None:
        for path in (self._settings.state_dir, self._settings.database_dir, self._settings.image_dir):
            if not path.exists():
                continue
            try:
                os.scandir(path).close()
            except OSError as error:
                raise DirectoryUnusable(path=str(path), reason=format_error(error).lower()) from error
            if not os.access(path, os.W_OK | os.X_OK):
                raise DirectoryUnusable(path=str(path), reason="permission denied")
            free = shutil.disk_usage(path).free
            if free < _MIN_FREE_BYTES:
                raise DiskFull(path=str(path), free=free >> 20, wanted=_MIN_FREE_BYTES >> 20)

    # -- opening

    def open_embedded(self, service: str) -> Database:
        """Open the database of an embedded service."""
        return self._open(database_urls.get_embedded_url(self.conf, service), service, self.conf, "database")

    def open_placement(self) -> tuple[Database, Any]:
        """Open Placement's database, and return it with Placement's separate configuration."""
        conf = self._placement_conf
        url = database_urls.get_url(conf, "placement_database")
        self.placement = self._open(url, "placement", conf, "placement_database")
        return self.placement, conf

    def open_api(self) -> Database:
        """Open the API database."""
        return self._open(database_urls.get_url(self.conf, "api_database"), "api", self.conf, "api_database")

    def open_cell(self, url: str) -> Database:
        """Open the database of a cell, which may be down."""
        return self._open(url, "cell", self.conf, "database")

    def _open(self, url: str, schema: str, conf: Any, group: str) -> Database:
        """Open a database by its URL.

        Pool options apply to database servers only. SQLite connections are cheap, so more of them stay open.
        """
        if url.startswith("sqlite"):
            self.opened.append(self._open_file(url, schema, database_urls.get_synchronous(conf, group)))
        else:
            self.opened.append(database_urls.build_opener(conf, group)(url))
            if schema != "cell":
                connectivity.wait(self.opened[-1])
        return self.opened[-1]

    def _open_file(self, url: str, schema: str, synchronous: str) -> Database:
        directory, temporary = self._settings.database_dir.absolute(), self._settings.temporary
        directory.mkdir(parents=True, exist_ok=True)
        if temporary:  # whatever the database's group says
            synchronous = self.conf.sqlite_synchronous
        database = Database(url, synchronous=synchronous, small=temporary)
        path = Path(database.url.database or "")
        if path.parent == directory:
            database_templates.create_missing(path, schema, durable=not temporary)
        return database


def _check_files(paths: list[Path]) -> None:
    for path in paths:
        try:
            file_integrity.check(path)
        except DatabaseFileDamaged as error:
            LOG.critical("%s", error.text)
