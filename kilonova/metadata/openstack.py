"""The OpenStack metadata tree, `openstack/<version>/…`: a directory of mostly JSON files."""

from __future__ import annotations

import base64
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from kilonova.core import json
from kilonova.core.numa import cpus
from kilonova.core.numa.wire import read_guest
from kilonova.metadata.devices import devices
from kilonova.metadata.network_data import network_data
from kilonova.metadata.server_data import LATEST, Reading, listing
from kilonova.metadata.vendor_services import STATIC

VERSIONS = (
    "2012-08-10", "2013-04-04", "2013-10-17", "2015-10-15", "2016-06-30", "2016-10-06", "2017-02-22", "2018-08-27",
    "2020-10-14", "2025-04-04",
)  # fmt: skip
PASSWORD, CONTENT, VENDOR_DATA2 = "password", "content", "vendor_data2.json"


@dataclass(frozen=True, slots=True)
class File:
    """The definition of a file in the OpenStack metadata tree. content: returns None if the server lacks it."""

    name: str
    since: str
    content: Callable[[Reading, str], bytes | None]


@dataclass(frozen=True, slots=True)
class Key:
    """The definition of a key of meta_data.json. The key is omitted if its value is None."""

    name: str
    since: str
    value: Callable[[Reading, str], Any]


def _files(source: Reading, version: str) -> list[dict[str, str]] | None:
    return [
        {"path": path, "content_path": f"/{CONTENT}/{index:04}"} for index, (path, _) in enumerate(source.data.files)
    ] or None


def _public_keys(source: Reading, version: str) -> dict[str, str] | None:
    server = source.server
    return {server.key_name: server.key_data} if server.key_name and server.key_data else None


def _keys(source: Reading, version: str) -> list[dict[str, str]] | None:
    server = source.server
    if not (server.key_name and server.key_data):
        return None
    kind = next((key["type"] for key in source.data.extra.keypairs if key.get("name") == server.key_name), "ssh")
    return [{"name": server.key_name, "type": kind, "data": server.key_data}]


def _dedicated_cpus(source: Reading, version: str) -> list[int]:
    text = source.data.extra.numa_topology
    return sorted(cpu for cell in read_guest(text).cells for cpu in cpus.members(cell.pcpuset)) if text else []


KEYS = (
    Key("uuid", "2012-08-10", lambda r, v: r.server.uuid),
    Key("meta", "2012-08-10", lambda r, v: r.server.metadata or None),
    Key("files", "2012-08-10", _files),
    Key("hostname", "2012-08-10", lambda r, v: r.hostname),
    Key("admin_pass", "2012-08-10", lambda r, v: r.admin_password),
    Key("name", "2012-08-10", lambda r, v: r.server.display_name),
    Key("launch_index", "2012-08-10", lambda r, v: r.server.launch_index),
    Key("availability_zone", "2012-08-10", lambda r, v: r.data.zone or ""),
    Key("public_keys", "2012-08-10", _public_keys),
    Key("keys", "2012-08-10", _keys),
    Key("random_seed", "2013-04-04", lambda r, v: base64.b64encode(r.data.random_seed).decode()),
    Key("project_id", "2015-10-15", lambda r, v: r.server.project_id),
    Key("devices", "2016-06-30", devices),
    Key("dedicated_cpus", "2020-10-14", _dedicated_cpus),
)


def _meta_data(source: Reading, version: str) -> bytes:
    document = {key.name: key.value(source, version) for key in KEYS if key.since <= version}
    return json.dumps({name: value for name, value in document.items() if value is not None})


def _network_data(source: Reading, version: str) -> bytes:
    return json.dumps(network_data(source.server.network_info, source.subnets))


def _vendor_data(source: Reading, version: str) -> bytes:
    return json.dumps(source.settings.static or {})


def _vendor_data2(source: Reading, version: str) -> bytes:
    static = source.settings.static
    return json.dumps(({} if static is None else {STATIC: static}) | source.vendor_data)


FILES = (
    File("meta_data.json", "2012-08-10", _meta_data),
    File("user_data", "2012-08-10", lambda r, v: r.data.user_data),
    File(PASSWORD, "2013-04-04", lambda r, v: r.data.password.encode()),
    File("vendor_data.json", "2013-10-17", _vendor_data),
    File("network_data.json", "2015-10-15", _network_data),
    File(VENDOR_DATA2, "2016-10-06", _vendor_data2),
)


def waits_for_others(path: str) -> bool:
    """Return whether a request for this path may block on the dynamic vendor data services."""
    return path.endswith(f"/{VENDOR_DATA2}")


def is_password(segments: Sequence[str]) -> bool:
    """Return whether a path below `openstack` is the password file, which guests may POST."""
    return len(segments) == 2 and segments[1] == PASSWORD and _version(segments[0]) >= "2013-04-04"


def read(source: Reading, segments: Sequence[str]) -> bytes | None:
    """Return the OpenStack metadata file or directory listing at a path, or None if it does not exist.

    segments: the path's segments below `openstack`.
    """
    if not segments:
        return listing([*VERSIONS, LATEST])
    if segments[0] == CONTENT:
        return _content(source, segments[1:])
    version = _version(segments[0])
    files = [file for file in FILES if version and file.since <= version]
    if len(segments) == 1 and files:
        return listing(names(source, segments[0]))
    file = next((file for file in files if [file.name] == list(segments[1:])), None)
    return None if file is None else file.content(source, version)


def names(source: Reading, version: str) -> list[str]:
    """List the file names in the directory of a metadata version."""
    files = [file for file in FILES if file.since <= _version(version)]
    return [file.name for file in files if file.name != "user_data" or source.data.user_data is not None]


def _version(name: str) -> str:
    """Return the version for a path segment, empty if it is not a version."""
    if name == LATEST:
        return VERSIONS[-1]
    return name if name in VERSIONS else ""


def _content(source: Reading, segments: Sequence[str]) -> bytes | None:
    contents = {f"{index:04}": content for index, (_, content) in enumerate(source.data.files)}
    return contents.get(segments[0]) if len(segments) == 1 else None
