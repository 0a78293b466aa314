"""The `os-reimage` volume action, which replaces a volume's content with an image.

The volume is `downloading` until its download job, if any, has finished and compute has received the `volume-reimaged`
events for its servers.
"""

from __future__ import annotations

from kilonova.embedded.resource.crud import commit, fetch
from kilonova.embedded.resource.definition import get_caller
from kilonova.embedded.volumes import source_images
from kilonova.embedded.volumes.api_conventions import FLAG, Op, Request
from kilonova.embedded.volumes.attachments import sync_volume_status
from kilonova.embedded.volumes.backend import REIMAGING, get_volume_filename
from kilonova.embedded.volumes.errors import InvalidStatus, SeveralAttachments
from kilonova.embedded.volumes.server_events import build_events
from kilonova.embedded.volumes.tables import attachments
from kilonova.embedded.volumes.volumes import VOLUME, update_volume
from kilonova.http.fields import UUID, Field, Obj
from kilonova.sql.connection import Connection


def _reimage(req: Request) -> None:
    caller, body = get_caller(req), req.body
    image = req.api.images(req.ctx, body["image_id"])
    statuses = ("available", "error", "reserved") if body.get("reimage_reserved") else ("available", "error")

    def work(c: Connection) -> None:
        volume = fetch(c, caller, VOLUME, req.path["id"], lock=True)
        if len(attachments.find(c, {"volume_id": volume["id"]})) > 1:
            raise SeveralAttachments(id=volume["id"])
        if volume["status"] not in statuses:
            raise InvalidStatus(what="volume", id=volume["id"], wanted=" or ".join(statuses), now=volume["status"])
        source_images.check(image, volume["size"])
        status = "error" if volume["status"] == "error" else REIMAGING  # Cinder returns to the earlier status
        update_volume(c, volume["id"], status=status, bootable=True, image_metadata=source_images.build_metadata(image))
        if req.api.backend.has_data:
            req.api.backend.queue(c, "download", volume, image["id"], get_volume_filename(volume))
            return
        events = build_events(c, volume | {"status": status}) if status == REIMAGING else []
        if not events:
            sync_volume_status(c, volume | {"status": status})
        caller.events.extend(events)

    commit(caller, work)


OPS: tuple[Op, ...] = (
    Op(
        "POST",
        "/volumes/{id}/action",
        _reimage,
        policy="volume:reimage",
        action="os-reimage",
        since="3.68",
        body=Obj(Field("image_id", UUID, required=True), Field("reimage_reserved", FLAG)),
        errors=(409,),
        ok=202,
    ),
)
