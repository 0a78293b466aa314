"""Types of values in responses, which views and rows of operations name for the OpenAPI document."""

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
"""An object with free keys, whose values are text."""
OBJECT: Final = Raw({"type": "object"})
"""An object whose keys depend on what it describes."""


def whole(**members: Type) -> Obj:
    """Return an object that always has these members."""
    return Obj(*(Field(name, kind, required=True) for name, kind in members.items()))


LINK: Final = whole(rel=TEXT, href=TEXT)
LINKS: Final = Arr(LINK)
LINKED: Final = whole(id=TEXT, links=LINKS)
"""Another resource, by its id and its address."""


def page(name: str, item: Type) -> Obj:
    """Return a list under its name, with a link to the next page if there is one."""
    return Obj(Field(name, Arr(item), required=True), Field(f"{name}_links", LINKS))
