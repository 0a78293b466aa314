"""Test helpers that back up and restore the database files of a test cloud."""

from __future__ import annotations

import shutil
from collections.abc import Iterable

from tests.workflows.cloud import DATABASES, Cloud

FILES = ("guests", *(name for name in DATABASES if name not in ("images", "cell0")))


def save(cloud: Cloud, moment: str) -> None:
    """Back up the database files under the label `moment`."""
    _closed(cloud)
    for name in FILES:
        shutil.copy(cloud.folder / f"{name}.db", cloud.folder / f"{name}.{moment}")
    _open(cloud)


def restore(cloud: Cloud, moment: str, names: Iterable[str]) -> None:
    """Stop the cloud, replace the named databases with their backups labelled `moment`, and restart it."""
    _closed(cloud)
    for name in names:
        shutil.copy(cloud.folder / f"{name}.{moment}", cloud.folder / f"{name}.db")
    _open(cloud)


def _closed(cloud: Cloud) -> None:
    cloud.stop_agent()
    for database in cloud.files.values():
        database.dispose()


def _open(cloud: Cloud) -> None:
    cloud._open_services()
    cloud.kill(whole=True)
    cloud.start_agent()
