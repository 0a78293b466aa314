"""Cinder's API conventions, shared by all volume resources: request bodies, metadata and attributes."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Protocol

from kilonova.clients.images import Images as ImageService
from kilonova.core import clock
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.escaping import to_url_segment
from kilonova.embedded.database_access import Row
from kilonova.embedded.external_events import Event, Notifier
from kilonova.embedded.resource import crud, handlers, lists
from kilonova.embedded.resource.definition import Attribute, Caller, Handler, Resource, When, get_caller
from kilonova.embedded.volumes.backend import Backend
from kilonova.embedded.volumes.errors import InvalidInput, TooManyEntries
from kilonova.http import operation
from kilonova.http.fields import FALSE_WORDS, TRUE_WORDS, Converted, Int, Map, Raw, Str
from kilonova.http.views import Getter
from kilonova.sql.engine import Database

_NO_NULL = r"^[^\x00]*$"
_TRUE, _FALSE = ("1", "t", "true", "on", "y", "yes"), ("0", "f", "false", "off", "n", "no")
_FLAG_VALUES = [True, *TRUE_WORDS, "y", "t", False, *FALSE_WORDS, "n", "f"]

TEXT = Str(0, 255, pattern=_NO_NULL, null=True)
NAME = Str(1, 255, pattern=_NO_NULL)
FLAG = Converted(Raw({"type": ["boolean", "string"], "enum": _FLAG_VALUES}), lambda value: str(value).lower() in _TRUE)
SIZE = Converted(Raw({**Int(1, 2**31 - 1).schema(None), "pattern": "^[0-9]+$"}), int)
ENTRIES = Map(r"^[a-zA-Z0-9_:. /-]{1,255}$", Str(0, 255, pattern=_NO_NULL))
"""Metadata: a map of strings."""
MAX_ENTRIES = 256
"""Maximum entries in a metadata map (Cinder has no limit). It must hold the 128 properties that an image may have."""
_MAX_ENTRY_TEXT = MAX_ENTRIES * 510


class Compute(Notifier, Protocol):
    """Interface of the compute API calls that the volume service makes."""

    def swap_volume(self, server: str, old: str, new: str) -> None:
        """Ask compute to copy a server's attached volume to a new volume. Raises an error if compute refuses."""
        ...

    def get_attachment_id(self, server: str, volume: str) -> str | None:
        """Return the id of the attachment that a server uses for a volume, or None if it is not attached."""
        ...

    def list_zones(self) -> list[str]:
        """Return the names of compute's availability zones."""
        ...


Images = Callable[[Context, str], Mapping[str, Any]]
"""A function that fetches an image from the Image API with the caller's token. Raises NotFound."""


@dataclass(frozen=True)
class VolumeContext:
    """The volume service's shared dependencies, available to every handler.

    emit: queues events for the compute service without blocking.
    swap: asks the compute service to copy a server's attached volume to a new volume.
    get_attachment_id: returns the id of the attachment that a server uses for a volume.
    list_zones: returns compute's availability zones, which the backend serves besides its own.
    image_service: finds images by name, and gets the images of volumes.
    """

    database: Database
    images: Images
    emit: Callable[[Sequence[Event]], None]
    swap: Callable[[str, str, str], None]
    get_attachment_id: Callable[[str, str], str | None]
    list_zones: Callable[[], list[str]]
    backend: Backend
    image_service: ImageService | None


Op = operation.Op[VolumeContext, Any]
Request = operation.Request[VolumeContext, Any]
"""Operations of the volume service, and the requests that their handlers take."""


def check_entry_limit(entries: dict[str, str], what: str = "Metadata") -> dict[str, str]:
    """Return a metadata map unchanged, or raise TooManyEntries or InvalidInput if it is too large."""
    if len(entries) > MAX_ENTRIES:
        raise TooManyEntries(what=what, limit=MAX_ENTRIES)
    if sum(len(key) + len(value) for key, value in entries.items()) > _MAX_ENTRY_TEXT:
        raise InvalidInput(f"{what} may have {_MAX_ENTRY_TEXT} characters at most.")
    return entries


def parse_body(resource: Resource, caller: Caller, body: Any, when: When) -> Row:
    """Convert an already validated request body to column values. Raises TooManyEntries or InvalidInput.

    `name` and `description` take precedence over `display_name` and `display_description`.
    """
    names = sorted(body, key=lambda name: not name.startswith("display_"))
    values = {resource.named[name].stored or name: body[name] for name in names}
    for name in ("name", "description"):
        if len(values.get(name) or "") > 255:
            raise InvalidInput(f"The {name} has more than 255 characters.")
    if "metadata" in values:
        if values["metadata"] is None and when == "update":
            raise InvalidInput("Invalid input for field/attribute metadata. Value: None. It must be a map.")
        values["metadata"] = check_entry_limit(values["metadata"] or {})
    return values


def parse_flag(name: str, text: str) -> bool:
    """Parse a boolean of a query. Raises InvalidInput."""
    if text.lower() not in (*_TRUE, *_FALSE):
        raise InvalidInput(f"The value '{text}' of {name} is not a boolean.")
    return text.lower() in _TRUE


def parse_query_flag(req: Request, name: str) -> bool:
    """Parse a boolean query parameter, which is false if it is absent. Raises InvalidInput."""
    return parse_flag(name, lists.get_query_value(req, name, "false"))


# -- the declarations' common parts ------------------------------------------------------------------------------


def build_time_getter(name: str) -> Getter:
    """Return a getter that formats a timestamp column as Cinder does, without a time zone."""
    return lambda row, req: clock.iso_micro(row[name])


def build_links_getter(kind: str) -> Getter:
    """Return a getter for a resource's `self` and `bookmark` links; `kind` is its collection in the URL."""

    def get(row: Row, req: Request) -> list[dict[str, str]]:
        project = f"{to_url_segment(req.path['_project'])}/" if "_project" in req.path else ""
        path = f"{project}{kind}/{row['id']}"
        addresses = {"self": f"{req.base_url}/v3/{path}", "bookmark": f"{req.base_url}/{path}"}
        return [{"rel": rel, "href": address} for rel, address in addresses.items()]

    return get


HIDDEN: Mapping[str, str] = {}
"""The `at` value of a write-only attribute, which no response shows."""
ONLY_IN_SHOW = {"show": "3.0"}
"""The `at` value of an attribute that the responses to creation and update omit."""


def build_common_attributes(name: Str, description: Str) -> tuple[Attribute, ...]:
    """Return the attributes that volumes and snapshots share. White space around their texts is removed."""
    return (
        Attribute("id"),
        Attribute("name", Converted(name, str.strip)),
        Attribute("display_name", Converted(name, str.strip), column="name", at=HIDDEN),
        Attribute("description", Converted(description, str.strip)),
        Attribute("created_at", get=build_time_getter("created_at")),
        Attribute("updated_at", get=build_time_getter("updated_at")),
    )


def check_visible(req: Request, resource: Resource) -> None:
    """Raise the resource's NotFound error unless the caller sees the one in the request's path."""
    with req.api.database.read() as c:
        crud.fetch(c, get_caller(req), resource, req.path["id"])


def build_update_handler(resource: Resource) -> Handler:
    """Return a handler that updates a resource, and responds without the attributes of Cinder's extensions."""

    def handler(req: Request) -> Row:
        row = crud.update(get_caller(req), resource, req.path["id"], req.body[resource.name])
        return handlers.render_one(req, resource, row, "update")

    return handler
