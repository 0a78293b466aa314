"""Database backups, for several test modules."""

from __future__ import annotations

import shutil
from collections.abc import Iterable

from tests.workflows.cloud import DATABASES, Cloud

FILES = ("guests", *(name for name in DATABASES if name not in ("images", "cell0")))


def save(cloud: Cloud, moment: str) -> None:
    """Copy every file as it is now."""
    _closed(cloud)
    for name in FILES:
        shutil.copy(cloud.folder / f"{name}.db", cloud.folder / f"{name}.{moment}")
    _open(cloud)


def restore(cloud: Cloud, moment: str, names: Iterable[str]) -> None:
    """Put the files of a moment into the place of those of now, while nothing runs."""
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
