"""Creates or updates one resource of the network service for an entry of a cloud file."""

from __future__ import annotations

from functools import cached_property
from typing import Any

import msgspec

from kilonova.conf.cloud_file import CloudFile, NetworkResource
from kilonova.core.data_classes import dataclass
from kilonova.core.yaml_structs import Located
from kilonova.embedded.database_access import Row
from kilonova.embedded.network.tag_filters import MAX_TAGS
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import Caller, Resource
from kilonova.sql.connection import Connection


def get_given(entry: Located, *names: str) -> Row:
    """Return those of these keys that an entry has, as values of a request."""
    return {name: _to_json(value) for name in names if (value := getattr(entry, name)) is not None}


def _to_json(value: Any) -> Any:
    if isinstance(value, Located):
        return {name: item for name, item in msgspec.structs.asdict(value).items() if name != "lines"}
    return [_to_json(item) for item in value] if isinstance(value, tuple) else value


@dataclass(frozen=True)
class Writer:
    """The transaction in which a cloud file is written. projects: ids by lower-case name."""

    c: Connection
    caller: Caller
    file: CloudFile
    projects: dict[str, str]

    @cached_property
    def _declared_ids(self) -> set[str | None]:
        cloud = self.file.declared
        return {one.id for one in (*cloud.networks, *cloud.routers, *cloud.security_groups)}

    def get_owner(self, entry: Located, project: str | None) -> str:
        """Return the id of a project, by default of the file's first one. Raises CloudFileInvalid."""
        return self.file.get_project_id(entry, project or self.file.project, self.projects)

    def match(self, resource: Resource, key: str | None, name: str, owner: str) -> list[Row]:
        """Return the resource with an entry's id, or else those with its name that no other entry stands for."""
        return (resource.rows.find(self.c, {"id": key}) if key else []) or [
            row
            for row in resource.rows.find(self.c, {"name": name, "project_id": owner})
            if row["id"] not in self._declared_ids
        ]

    def resolve(self, resource: Resource, name: str, where: Row, entry: Located, key: str) -> Row:
        """Return the resource that the value of an entry's key names, or whose id it is. Raises CloudFileInvalid.

        where: the column values of those that a name can mean.
        """
        found = resource.rows.find(self.c, {"id": name}) or resource.rows.find(self.c, where | {"name": name})
        if len(found) != 1:
            kind = ("external " if where.get("external") else "") + resource.name.replace("_", " ")
            cause = f"several {kind}s have" if found else f"no {kind} has"
            raise self.file.fail(entry, f"{cause} the name {name}", key)
        return found[0]

    def ensure(
        self, resource: Resource, entry: NetworkResource, found: list[Row], wanted: Row, first: Row, fixed: Row
    ) -> Row:
        """Create a resource with the attributes `wanted`, `first` and `fixed`, or update the one that was found.

        fixed: the column values that an existing resource must have.
        """
        wanted = wanted | get_given(entry, "description")
        if found:
            row = found[0]
            for name, value in (fixed | {"id": entry.id or row["id"]}).items():
                if row[name] != value:
                    has = f"with the {name} {row[name]}" if row[name] is not None else f"without {name}"
                    has = f"as {row['name']} in another project" if name == "project_id" else has
                    cause = f"the {resource.name.replace('_', ' ')} exists {has}: delete it, or use --fresh"
                    raise self.file.fail(entry, cause, name)
            self.update(resource, row, wanted)
        else:
            row = crud.create_internal(self.c, self.caller, resource, wanted | first | fixed, key=entry.id)
        if entry.tags is not None and (tags := sorted(set(entry.tags))) != (row.get("tags") or []):
            if len(tags) > MAX_TAGS:
                raise self.file.fail(entry, f"there may be at most {MAX_TAGS} tags", "tags")
            resource.rows.update(self.c, row["id"], {"tags": tags})
        return row

    def update(self, resource: Resource, row: Row, wanted: Row) -> None:
        """Give a resource the attributes `wanted`, unless it has them in the service's own spelling."""
        if not any(row[resource.named[name].stored] != value for name, value in wanted.items()):
            return
        stored = resource.conventions.accept(resource, self.caller, wanted, "update")
        columns = {name: resource.named[name].stored for name in wanted}
        if changes := {name: wanted[name] for name, column in columns.items() if row[column] != stored[column]}:
            crud.update_internal(self.c, self.caller, resource, row["id"], changes)
