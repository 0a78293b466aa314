"""Changes the image properties stored with a server, such as its machine type. They apply at its next start."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

import msgspec

from kilonova.cells import server_mappings
from kilonova.cells.cell_databases import Cell, Cells
from kilonova.core import image_properties, states
from kilonova.core.errors import Conflict, Invalid
from kilonova.core.server import Server
from kilonova.db.queries import build_requests, servers

MACHINE_TYPE: Final = "hw_machine_type"
_CHANGEABLE: Final = (states.STOPPED, states.SHELVED, states.SHELVED_OFFLOADED)
_MACHINE: Final = re.compile(
    r"(pc|q35|virt|s390-ccw-virtio)|((?:pc|pc-i440fx|pc-q35|virt|s390-ccw-virtio)-(?:rhel)?)(\d+(?:\.\d+){1,2})",
    re.ASCII,
)


class ServerNotStopped(Conflict):
    code, message = "server_not_stopped", "Instance {server} must be stopped or shelved, and have no running task."


class PropertyUnknown(Invalid):
    code, message = "image_property_unknown", "There is no image property {name}."


class MachineTypeUnknown(Invalid):
    code, message = "machine_type_unknown", "{name} is not a known machine type; --force sets it anyway."


class MachineTypeIncompatible(Conflict):
    code = "machine_type_incompatible"
    message = "{name} is not a later version of the machine type {current}; --force sets it anyway."


def set_properties(cells: Cells, uuid: str, properties: Mapping[str, str]) -> None:
    """Set image properties of a stopped or shelved server.

    Raises ServerNotStopped, PropertyUnknown, ImagePropertyInvalid, and the errors of `find_server`.
    """
    cell, server = server_mappings.find_server(cells, uuid)
    _require_stopped(server)
    for name in properties:
        if name not in image_properties.PRESENT_NAMES and not name.startswith("trait:"):
            raise PropertyUnknown(name=name)
    image_properties.check(properties)
    _store(cells, cell, server, properties)


def set_machine_type(cells: Cells, uuid: str, name: str, *, force: bool) -> str | None:
    """Set the machine type of a server, and return the previous one.

    force: accept every state and every type. Raises ServerNotStopped, MachineTypeUnknown, MachineTypeIncompatible, and
    the errors of `find_server`.
    """
    cell, server = server_mappings.find_server(cells, uuid)
    current: str | None = server.image_properties.get(MACHINE_TYPE)
    if current != name:
        if not force:
            _require_stopped(server)
            _check_machine_type(current, name)
        _store(cells, cell, server, {MACHINE_TYPE: name})
    return current


def iter_without_machine_type(cell: Cell) -> Iterator[str]:
    """Yield the ids of a cell's servers that have no stored machine type, except those that are being built."""
    for page in server_mappings.iter_pages(cell):
        for server in page:
            if server.vm_state != states.BUILDING and not server.image_properties.get(MACHINE_TYPE):
                yield server.uuid


def _require_stopped(server: Server) -> None:
    if server.vm_state not in _CHANGEABLE or server.task_state is not None:
        raise ServerNotStopped(server=server.uuid)


def _check_machine_type(current: str | None, name: str) -> None:
    new, old = _parse_machine_type(name), _parse_machine_type(current or "")
    if new is None:
        raise MachineTypeUnknown(name=name)
    if old is not None and (new[0] != old[0] or new[1] < old[1]):
        raise MachineTypeIncompatible(name=name, current=current)


def _parse_machine_type(name: str) -> tuple[str, tuple[int, ...]] | None:
    """Return the family and the version of a machine type. An alias, such as q35, is a family of its own."""
    if (match := _MACHINE.fullmatch(name)) is None:
        return None
    return match[1] or match[2], tuple(int(number) for number in re.findall(r"\d+", match[3] or ""))


def _store(cells: Cells, cell: Cell, server: Server, properties: Mapping[str, str]) -> None:
    """Store properties with the server, and in its request spec, by which the scheduler chooses later hosts."""
    metadata = server.system_metadata | {f"image_{name}": value for name, value in properties.items()}
    with server_mappings.use_cell(cell), cell.database.write() as connection:
        if not servers.update(connection, server.uuid, {"system_metadata": metadata}, version=server.version):
            raise ServerNotStopped(server=server.uuid)
    if (spec := build_requests.get_specs(cells.api, [server.uuid]).get(server.uuid)) is not None:
        image = msgspec.structs.replace(spec.image, properties={**spec.image.properties, **properties})
        with cells.api.write() as connection:
            build_requests.update_spec(connection, server.uuid, image=image)
