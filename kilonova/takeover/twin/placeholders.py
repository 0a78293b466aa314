"""Creates the projects, images and volumes that a twin's servers refer to. They have Nova's ids, and no data."""

from __future__ import annotations

import io
from pathlib import Path
from typing import Final

from kilonova.compute.servers import shelved_images
from kilonova.compute.servers.shelve import SHELVED_IMAGE
from kilonova.core import clock, ids, json
from kilonova.core.server import OWNER_PROJECT_NAME
from kilonova.embedded.identity.bootstrap import DOMAIN
from kilonova.embedded.identity.tables import PROJECTS
from kilonova.embedded.images import app as images
from kilonova.embedded.images.placeholders import build_empty_qcow2
from kilonova.embedded.images.tables import IMAGES
from kilonova.embedded.images.uploads import store_image_data
from kilonova.embedded.resource.crud import build_row
from kilonova.embedded.volumes import tables as volume_tables
from kilonova.embedded.volumes import volume_types
from kilonova.embedded.volumes.attachments import build_attachment
from kilonova.embedded.volumes.volumes import VOLUME
from kilonova.sql.engine import Database
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.rows import Row

_DESCRIPTION: Final = "A placeholder for the one of the same id in Nova's cloud"
_EMPTY_DISK: Final = build_empty_qcow2(1024**2)


class ProjectWriter:
    """Fills the identity database. The twin's own users join Nova's projects named admin and demo, if there are any."""

    def __init__(self, database: Database) -> None:
        self._database = database
        self._ids: set[str] = set()
        self._names: set[str] = set()

    def add(self, instance: Row) -> None:
        """Create a server's project, unless it exists. Names are unique only within a domain, and may be missing."""
        key, name = instance["project_id"], instance["system_metadata"].get(OWNER_PROJECT_NAME)
        if key in self._ids or len(key) > 64:
            return
        name = name if name and name not in self._names else key
        self._ids.add(key)
        self._names.add(name)
        row = {"id": key, "name": name, "description": _DESCRIPTION}
        with self._database.write() as connection:
            PROJECTS.insert(connection, row | {"domain_id": DOMAIN, "parent_id": DOMAIN})


class ImageWriter:
    """Fills the image service with public images, as the request specs of the servers describe them."""

    def __init__(self, database: Database, directory: Path) -> None:
        self._api = images.make_context(database, directory)
        self.created: set[str] = set()

    def add(self, server: ConvertedServer) -> None:
        """Create a server's image and, if it is shelved, the snapshot of its disk."""
        instance, specs = server.instance, server.api_rows["request_specs"]
        image = json.loads(specs[0]["spec"]).get("image", {}) if specs else {}
        self._add(instance["image_ref"] or image.get("id"), image, image.get("owner"), "public")
        snapshot = image | {"name": f"{instance['display_name'][:240]}-shelved"}
        shelved = instance["system_metadata"].get(SHELVED_IMAGE)
        snapshot |= {"protected": True, "properties": image.get("properties", {}) | {shelved_images.MARK: shelved}}
        self._add(shelved, snapshot, instance["project_id"], "private")

    def _add(self, key: str | None, image: Row, owner: str | None, visibility: str) -> None:
        if not key or not ids.is_uuid_like(key) or (key := ids.canonical_uuid(key)) in self.created:
            return
        self.created.add(key)
        body = {"id": key, "visibility": visibility, "disk_format": "qcow2", "description": _DESCRIPTION}
        row = images.build_image_row(body, owner) | {"status": "saving"}
        row |= {name: image[name] for name in ("name", "min_disk", "min_ram", "protected") if name in image}
        row["properties"] |= image.get("properties", {})
        row["container_format"] = image.get("container_format", "bare")
        with self._api.database.write() as connection:
            IMAGES.insert(connection, row)
        store_image_data(self._api, row, io.BytesIO(_EMPTY_DISK))
        with self._api.database.write() as connection:  # the scheduler can ask for hosts that support the format
            IMAGES.update(connection, key, {"disk_format": image.get("disk_format", "qcow2")})


class VolumeWriter:
    """Fills the volume service with the attached volumes."""

    def __init__(self, database: Database) -> None:
        self._database = database
        volume_types.bootstrap(database)
        with database.read() as connection:
            self._type = volume_tables.types.find(connection, {"name": volume_types.DEFAULT})[0]["id"]

    def add(self, server: ConvertedServer) -> None:
        """Create a server's volumes and attachments, and give an id to an attachment that lacks one."""
        instance = server.instance
        for device in (row for row in server.cell_rows["block_device_mapping"] if row["volume_id"]):
            with self._database.write() as connection:
                if volume := volume_tables.volumes.get(connection, device["volume_id"]):
                    volume_tables.volumes.update(connection, volume["id"], {"multiattach": True})
                else:
                    volume = self._build_volume(instance, device)
                    volume_tables.volumes.insert(connection, volume)
                row = self._build_attachment(volume, instance, device)
                if device["attachment_id"] and not volume_tables.attachments.get(connection, device["attachment_id"]):
                    row["id"] = device["attachment_id"]
                device["attachment_id"] = row["id"]
                volume_tables.attachments.insert(connection, row)

    def _build_volume(self, instance: Row, device: Row) -> Row:
        values = {name: instance[name] for name in ("project_id", "user_id")} | {
            "description": _DESCRIPTION,
            "status": "in-use" if instance["host"] else "reserved",
            "size": device["volume_size"] or 1,
            "type_id": self._type,
            "availability_zone": instance["availability_zone"] or "nova",
            "bootable": device["boot_index"] == 0,
        }
        row = build_row(VOLUME, values) | {"id": device["volume_id"]}
        return {name: value for name, value in row.items() if name in volume_tables.VOLUMES.columns}

    def _build_attachment(self, volume: Row, instance: Row, device: Row) -> Row:
        row = build_attachment(volume, instance_uuid=instance["uuid"], status="reserved", attach_mode="rw")
        if not (host := instance["host"]):
            return row
        connected = {"attached_host": host, "connector": {"host": host}, "mountpoint": device["device_name"]}
        return row | connected | {"status": "attached", "attached_at": clock.utcnow()}
