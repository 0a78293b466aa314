"""Schema types of response values, used by views and operations to generate the OpenAPI document."""

from __future__ import annotations

from typing import Final

from kilonova.http.fields import Arr, Bool, Field, Int, Obj, Raw, Str, Type

TEXT: Final = Str()
TEXT_OR_NONE: Final = Str(null=True)
TEXTS: Final = Arr(TEXT)
NUMBER: Final = Int(strict=True)
NUMBER_OR_NONE: Final = Int(strict=True, null=True)
DECIMAL: Final = Raw({"type": "number"})
FLAG: Final = Bool(strict=True)
LABELS: Final = Raw({"type": "object", "additionalProperties": {"type": "string"}})
"""An object with arbitrary keys and string values."""
OBJECT: Final = Raw({"type": "object"})
"""An object with arbitrary keys and values."""


def whole(**members: Type) -> Obj:
    """Return the schema type of a JSON response object in which all the given members are required."""
    return Obj(*(Field(name, kind, required=True) for name, kind in members.items()))


LINK: Final = whole(rel=TEXT, href=TEXT)
LINKS: Final = Arr(LINK)
LINKED: Final = whole(id=TEXT, links=LINKS)
"""A reference to another resource: its id and links."""


def page(name: str, item: Type) -> Obj:
    """Return the type of a paginated response: the list under `name`, and optional `<name>_links`."""
    return Obj(Field(name, Arr(item), required=True), Field(f"{name}_links", LINKS))
