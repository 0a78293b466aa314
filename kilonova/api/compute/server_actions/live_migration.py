"""The server action that starts a live migration."""

from __future__ import annotations

from kilonova.api.compute.request_types import ServerOp, ServerRequest
from kilonova.api.compute.servers import find_server
from kilonova.compute.servers import live_migration
from kilonova.http.fields import BOOL, FALSE_WORDS, TRUE_WORDS, Enum, Field, Obj, Str
from kilonova.http.operation import Op

_RULE = "os_compute_api:os-migrate-server:migrate_live"


def migrate_live(req: ServerRequest) -> None:
    """Live-migrate a server to another host."""
    host, block = req.body["host"], req.body["block_migration"]
    if host is not None:
        req.authorize(_RULE + ":host", req.target)
    forced = req.body.get("force", host is not None and not req.flag("host_is_checked"))
    block_migration = None if block == "auto" else block in (True, *TRUE_WORDS)
    start = live_migration.start if req.flag("asynchronous") else live_migration.start_and_wait_for_checks
    start(req.api, req.ctx, req.target, host, forced=forced, block=block_migration)


_BODY = Obj(
    Field("host", Str(1, 255, "fqdn", null=True), required=True),
    Field("block_migration", Enum(True, *TRUE_WORDS, False, *FALSE_WORDS, ("auto", "2.25")), required=True),
    Field("disk_over_commit", BOOL, required=True, until="2.24"),
    Field("force", BOOL, since="2.30", until="2.67"),
)

OPS: tuple[ServerOp, ...] = (
    Op(
        "POST",
        "/servers/{id}/action",
        migrate_live,
        action="os-migrateLive",
        policy=_RULE,
        also=(_RULE + ":host",),
        target=find_server,
        body=_BODY,
        ok=202,
        errors=(400, 403, 404, 409),
        flags={"host_is_checked": "2.30", "asynchronous": "2.34"},
    ),
)
