"""The `os-reimage` volume action, which replaces a volume's content with an image.

The volume is `downloading` until its download job, if any, has finished and compute has received the `volume-reimaged`
events for its servers.
"""

from __future__ import annotations

from kilonova.embedded.resource.changes import commit, fetch
from kilonova.embedded.resource.definition import caller_of
from kilonova.embedded.volumes.attachments import settle
from kilonova.embedded.volumes.backend import REIMAGING, volume_file
from kilonova.embedded.volumes.conventions import Op, Request
from kilonova.embedded.volumes.create import check_size, image_of, metadata_of
from kilonova.embedded.volumes.errors import InvalidStatus, SeveralAttachments
from kilonova.embedded.volumes.server_events import events_of
from kilonova.embedded.volumes.tables import attachments
from kilonova.embedded.volumes.volumes import VOLUME, change
from kilonova.http.fields import BOOL, UUID, Field, Obj
from kilonova.sql.connection import Connection


def _reimage(req: Request) -> None:
    caller, body = caller_of(req), req.body
    image = image_of(req, body["image_id"])
    statuses = ("available", "error", "reserved") if body.get("reimage_reserved") else ("available", "error")

    def work(c: Connection) -> None:
        volume = fetch(c, caller, VOLUME, req.path["id"], lock=True)
        if len(attachments.find(c, {"volume_id": volume["id"]})) > 1:
            raise SeveralAttachments(id=volume["id"])
        if volume["status"] not in statuses:
            raise InvalidStatus(what="volume", id=volume["id"], wanted=" or ".join(statuses), now=volume["status"])
        check_size(volume["size"], image)
        change(c, volume["id"], status=REIMAGING, bootable=True, image_metadata=metadata_of(image))
        if req.api.backend.has_data:
            req.api.backend.queue(c, "download", volume, image["id"], volume_file(volume))
            return
        events = events_of(c, volume | {"status": REIMAGING})
        if not events:
            settle(c, volume | {"status": REIMAGING})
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
        body=Obj(Field("image_id", UUID, required=True), Field("reimage_reserved", BOOL)),
        errors=(409,),
        ok=202,
    ),
)
