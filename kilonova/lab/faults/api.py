"""Handlers of `/lab/faults` and `/lab/fault-kinds`, which inject, list and remove faults."""

from __future__ import annotations

from typing import Any, Final

from kilonova.http.fields import Any_, Arr, Enum, Field, Int, Obj, Raw, Str, Type, wrap
from kilonova.http.operation import Op
from kilonova.http.response_types import FLAG, NUMBER, NUMBER_OR_NONE, OBJECT, TEXT, whole
from kilonova.http.validate import BodyReader
from kilonova.lab.faults.active_faults import Fault
from kilonova.lab.faults.kinds import KINDS, FaultKind, Parameter
from kilonova.lab.lab_context import LabRequest


def index(req: LabRequest) -> dict[str, Any]:
    """List the faults that are neither removed nor used up."""
    return {"faults": [_to_view(fault) for fault in req.api.faults.active.all]}


def create(req: LabRequest) -> dict[str, Any]:
    """Inject a fault. GET /fault-kinds lists the parameters of each kind."""
    kind = KINDS[req.body["fault"]["kind"]]
    given = BodyReader(_build_body_schema(kind), req.version).read(req.body)["fault"]
    return {"fault": _to_view(req.api.faults.add(kind, {name: given[name] for name in given if name != "kind"}))}


def delete(req: LabRequest) -> None:
    """Remove a fault. Operations that it delays continue immediately."""
    req.api.faults.remove(req.path["id"])


def clear(req: LabRequest) -> None:
    """Remove all injected faults."""
    req.api.faults.clear()


def kinds(_req: LabRequest) -> dict[str, Any]:
    """List the kinds of faults with their parameters."""
    return {"fault_kinds": [_to_kind_view(kind) for kind in KINDS.values()]}


def _to_view(fault: Fault) -> dict[str, Any]:
    return {field.name: getattr(fault, field.name) for field in _FAULT.fields} | {"kind": fault.kind.name}


def _to_kind_view(kind: FaultKind) -> dict[str, Any]:
    parameters = [{field.name: getattr(row, field.name) for field in _PARAMETER.fields} for row in kind.parameters]
    return {"name": kind.name, "summary": kind.summary, "parameters": parameters}


def _get_schema_type(row: Parameter) -> Type:
    low, high = row.bounds
    if row.choices:
        return Enum(*row.choices)
    if row.type == "number":
        return Raw({"type": "number", "minimum": low, "maximum": high})
    return Int(low, high, strict=True) if row.type == "integer" else Str(low, high, "printable")


def _build_body_schema(kind: FaultKind) -> Obj:
    return wrap(
        "fault", Obj(_KIND_FIELD, *(Field(row.name, _get_schema_type(row), row.required) for row in kind.parameters))
    )


_KIND_FIELD: Final = Field("kind", Enum(*KINDS), required=True)
_FIELDS: Final = {
    row.name: Field(row.name, _get_schema_type(row)) for kind in KINDS.values() for row in kind.parameters
}
_ANY_FAULT: Final = wrap("fault", Obj(_KIND_FIELD, *_FIELDS.values()))
_FAULT: Final = whole(id=NUMBER, kind=TEXT, parameters=OBJECT, description=TEXT, hits=NUMBER, remaining=NUMBER_OR_NONE)
_PARAMETER: Final = whole(name=TEXT, type=TEXT, required=FLAG, default=Any_, choices=Arr(Any_, null=True), help=TEXT)
_KIND: Final = whole(name=TEXT, summary=TEXT, parameters=Arr(_PARAMETER))

OPS: Final = (
    Op("GET", "/faults", index, response=whole(faults=Arr(_FAULT))),
    Op("POST", "/faults", create, body=_ANY_FAULT, response=whole(fault=_FAULT), ok=201, errors=(409,)),
    Op("DELETE", "/faults", clear, ok=204),
    Op("DELETE", "/faults/{id}", delete, ok=204),
    Op("GET", "/fault-kinds", kinds, response=whole(fault_kinds=Arr(_KIND))),
)
