"""Body fields and query parameters are accepted at the microversions in these tables, and rejected at others.

Requests are sent with the reader role, so valid ones end in 403 or 404 and create nothing.
"""

from __future__ import annotations

from typing import Any, Final

import pytest

from kilonova.api.compute.versions import VERSIONS
from kilonova.http.versions import parse, span
from tests.support.compute_client import ComputeClient

pytestmark = pytest.mark.slow(sample=2)
EVERY: Final = list(VERSIONS.lines)
NOBODY: Final = "f2a49c1e-5d1f-4a4e-9a3c-3d5a4b1f0c11"
_SERVER: Final = f"/servers/{NOBODY}"
_DISK: Final = {"uuid": NOBODY, "source_type": "image", "destination_type": "volume", "volume_size": 1, "boot_index": 0}
_EVENT: Final = {"server_uuid": NOBODY, "tag": "t"}
_FLAVOR: Final = {"name": "f", "ram": 1, "vcpus": 1, "disk": 1}

Row = tuple[str, str, dict[str, Any], str]

MEMBERS: Final[tuple[Row, ...]] = (
    ("POST", "/servers", {"server": {"description": "d"}}, "2.19"),
    ("POST", "/servers", {"server": {"networks": [{"uuid": NOBODY, "tag": "t"}]}}, "2.32-2.36, 2.42-"),
    ("POST", "/servers", {"server": {"block_device_mapping_v2": [_DISK | {"tag": "t"}]}}, "2.32-2.32, 2.42-"),
    ("POST", "/servers", {"server": {"networks": "auto"}}, "2.37"),
    ("POST", "/servers", {"server": {"networks": "none"}}, "2.37"),
    ("POST", "/servers", {"server": {"networks": [{"uuid": "no-uuid"}]}}, "-2.36"),
    ("POST", "/servers", {"server": {"networks": ...}}, "-2.36"),
    ("POST", "/servers", {"server": {"tags": ["t"]}}, "2.52"),
    ("POST", "/servers", {"server": {"personality": []}}, "-2.56"),
    ("POST", "/servers", {"server": {"trusted_image_certificates": ["c"]}}, "2.63"),
    ("POST", "/servers", {"server": {"block_device_mapping_v2": [_DISK | {"volume_type": "fast"}]}}, "2.67"),
    ("POST", "/servers", {"server": {"host": "h"}}, "2.74"),
    ("POST", "/servers", {"server": {"hypervisor_hostname": "h"}}, "2.74"),
    ("POST", "/servers", {"server": {"hostname": "web"}}, "2.90"),
    ("POST", "/servers", {"server": {"hostname": "web.example.org"}}, "2.94"),
    ("PUT", _SERVER, {"server": {"description": None}}, "2.19"),
    ("PUT", _SERVER, {"server": {"hostname": "web"}}, "2.90"),
    ("PUT", _SERVER, {"server": {"hostname": "web.example.org"}}, "2.94"),
    ("PUT", _SERVER, {"server": {"pinned_availability_zone": None}}, "2.104"),
    ("POST", f"{_SERVER}/action", {"lock": "now"}, "-2.72"),
    ("POST", f"{_SERVER}/os-interface", {"interfaceAttachment": {"tag": "t"}}, "2.49"),
    ("POST", f"{_SERVER}/os-volume_attachments", {"volumeAttachment": {"tag": "t"}}, "2.49"),
    ("POST", f"{_SERVER}/os-volume_attachments", {"volumeAttachment": {"delete_on_termination": True}}, "2.79"),
    *(
        ("PUT", f"{_SERVER}/os-volume_attachments/{NOBODY}", {"volumeAttachment": {name: value}}, "2.85")
        for name, value in {
            "device": "/dev/vdb", "tag": "t", "delete_on_termination": True, "serverId": NOBODY, "id": NOBODY,
        }.items()
    ),
    ("POST", "/os-keypairs", {"keypair": {"type": "ssh"}}, "2.2"),
    ("POST", "/os-keypairs", {"keypair": {"user_id": NOBODY}}, "2.10"),
    ("POST", "/os-keypairs", {"keypair": {"public_key": ...}}, "-2.91"),
    ("POST", "/os-keypairs", {"keypair": {"name": "me@example.org"}}, "2.92"),
    ("POST", "/os-server-groups", {"server_group": {"policies": ["soft-affinity"]}}, "2.15-2.63"),
    ("POST", "/os-server-groups", {"server_group": {"policies": ["affinity"]}}, "-2.63"),
    ("POST", "/os-server-groups", {"server_group": {"policy": "affinity"}}, "2.64"),
    ("POST", "/os-server-groups", {"server_group": {"policy": "affinity", "rules": {}}}, "2.64"),
    ("PUT", "/os-services/enable", {"host": "h", "binary": "nova-compute", "forced_down": True}, "2.11-2.52"),
    ("PUT", "/os-services/enable", {"host": "h", "binary": "nova-compute"}, "-2.52"),
    ("PUT", f"/os-services/{NOBODY}", {"status": "enabled"}, "2.53"),
    *(
        ("PUT", "/os-quota-sets/p", {"quota_set": {name: 1}}, "-2.35")
        for name in ("fixed_ips", "floating_ips", "security_groups", "security_group_rules")
    ),
    *(
        (method, path, {wrapper: {name: 1}}, "-2.56")
        for method, path, wrapper in (
            ("PUT", "/os-quota-sets/p", "quota_set"),
            ("PUT", "/os-quota-class-sets/default", "quota_class_set"),
        )
        for name in ("injected_files", "injected_file_content_bytes", "injected_file_path_bytes")
    ),
    *(
        ("PUT", "/os-quota-class-sets/default", {"quota_class_set": {name: 1}}, "-2.49")
        for name in ("fixed_ips", "floating_ips", "security_groups", "security_group_rules")
    ),
    ("POST", "/flavors", {"flavor": _FLAVOR | {"description": "d"}}, "2.55"),
    ("POST", "/flavors", {"flavor": _FLAVOR | {"rxtx_factor": 1.0}}, "-2.101"),
    *(
        ("POST", "/os-server-external-events", {"events": [_EVENT | {"name": name}]}, since)
        for name, since in {
            "volume-extended": "2.51", "power-update": "2.76", "accelerator-request-bound": "2.82",
            "volume-reimaged": "2.93",
        }.items()
    ),
)  # fmt: skip
"""method, path, the member in an otherwise complete body (`...`: a member is left out), the versions that accept it"""

STRICT: Final = {
    "2.53": ("/os-hypervisors", "/os-hypervisors/detail", f"/os-hypervisors/{NOBODY}"),
    "2.58": (f"{_SERVER}/os-instance-actions",),
    "2.59": ("/os-migrations",),
    "2.75": (
        "/servers", "/servers/detail", "/flavors", "/flavors/detail", "/limits", "/os-keypairs", "/os-keypairs/k",
        "/os-quota-sets/p", "/os-quota-sets/p/detail", "/os-server-groups", "/os-services", "/os-simple-tenant-usage",
        "/os-simple-tenant-usage/p", f"{_SERVER}/os-volume_attachments",
    ),
    "2.102": (
        _SERVER, "/flavors/f", "/flavors/f/os-extra_specs", "/flavors/f/os-extra_specs/s",
        "/flavors/f/os-flavor-access", "/extensions", "/extensions/e", "/os-aggregates", "/os-aggregates/1",
        "/os-availability-zone",
        "/os-availability-zone/detail", "/os-quota-class-sets/default", f"/os-server-groups/{NOBODY}",
        f"{_SERVER}/diagnostics", f"{_SERVER}/ips", f"{_SERVER}/ips/l", f"{_SERVER}/metadata", f"{_SERVER}/metadata/k",
        f"{_SERVER}/migrations", f"{_SERVER}/migrations/1", f"{_SERVER}/os-instance-actions/r",
        f"{_SERVER}/os-interface", f"{_SERVER}/os-interface/{NOBODY}", f"{_SERVER}/os-server-password",
        f"{_SERVER}/os-security-groups", f"{_SERVER}/topology",
    ),
}  # fmt: skip
"""The version that begins to refuse unknown query parameters, and the paths that it does so for."""

LAX: Final = (
    f"{_SERVER}/tags", f"{_SERVER}/tags/t", f"{_SERVER}/os-volume_attachments/{NOBODY}", "/os-quota-sets/p/defaults",
)  # fmt: skip
"""Paths that ignore unknown query parameters at every version."""

_PARAMETERS: Final = {
    "/os-keypairs?limit=-1": "2.35",
    "/os-hypervisors?limit=-1": "2.33",
    "/os-simple-tenant-usage?limit=-1": "2.40",
    f"{_SERVER}/os-instance-actions?limit=-1": "2.58",
    f"{_SERVER}/os-instance-actions?changes-since=x": "2.58",
    "/os-migrations?limit=-1": "2.59",
    "/os-migrations?changes-since=x": "2.59",
    "/servers?changes-before=x": "2.66",
    "/servers?sort_key=locked&sort_dir=x": "2.1",
    "/servers?sort_key=vcpus": "2.75",
    "/servers?status=nonsense": "2.38",
    "/flavors?sort_key=rxtx_factor": "2.102",
    "/flavors?name=(": "2.75",
}
"""Queries with a value that the API refuses from this version on, because it does not look at it before."""


def _body(method: str, path: str, member: dict[str, Any], version: str) -> Any:
    """The member in a body that is valid at this version without it."""
    ((wrapper, given),) = member.items() if len(member) == 1 else [("", member)]
    rest: dict[str, Any] = {}
    if (method, path) == ("POST", "/servers"):
        rest = {"name": "s", "flavorRef": "f"} | ({"networks": []} if parse(version) >= (2, 37) else {})
    elif path == "/os-keypairs":
        rest = {"name": "k", "public_key": "none"}
    elif path == "/os-server-groups":
        rest = {"name": "g"} | ({"policy": "affinity"} if "policies" not in given and parse(version) >= (2, 64) else {})
    elif "os-volume_attachments" in path:
        rest = {"volumeId": NOBODY}
    if not wrapper or not isinstance(given, dict):
        return member
    return {wrapper: {name: value for name, value in (rest | given).items() if value is not ...}}


def _around(versions: str) -> dict[str, bool]:
    """Map the microversions at and next to each boundary of a range to whether the range includes them."""
    found = [EVERY[0], EVERY[-1]]
    for low, high in span(versions).intervals:
        if low:
            place = EVERY.index(f"{low[0]}.{low[1]}")
            found += EVERY[max(0, place - 1) : place + 1]
        if high:
            place = EVERY.index(f"{high[0]}.{high[1]}")
            found += EVERY[place : place + 2]
    return {version: parse(version) in span(versions) for version in found}


def _refused(client: ComputeClient, method: str, path: str, body: Any = None) -> bool:
    """Whether the schema refuses a request."""
    answer = client.request(method, path, body)
    return answer.status == 400 and "Keypair data is invalid" not in answer.body["badRequest"]["message"]


@pytest.mark.parametrize(("method", "path", "member", "versions"), MEMBERS, ids=str)
def test_a_member_is_accepted_at_its_versions_only(
    reader: ComputeClient, method: str, path: str, member: dict[str, Any], versions: str
) -> None:
    for version, accepted in _around(versions).items():
        refused = _refused(reader.at(version), method, path, _body(method, path, member, version))
        assert refused != accepted, f"at {version}"


@pytest.mark.parametrize("version", STRICT)
def test_unknown_query_parameters_are_refused_from_this_version_on(reader: ComputeClient, version: str) -> None:
    before = EVERY[EVERY.index(version) - 1]
    for path in STRICT[version]:
        assert not _refused(reader.at(before), "GET", f"{path}?colour=red"), f"{path} at {before}"
        message = reader.at(version).refused(400, "GET", f"{path}?colour=red")
        assert "'colour'" in message, path


def test_some_paths_ignore_unknown_query_parameters_for_ever(reader: ComputeClient) -> None:
    for path in LAX:
        newest = reader.at("2.104")
        assert newest.request("GET", f"{path}?colour=red").status == newest.request("GET", path).status, path


@pytest.mark.parametrize("query", _PARAMETERS)
def test_a_parameter_is_looked_at_from_its_version_on(admin: ComputeClient, query: str) -> None:
    for version, looked_at in _around(_PARAMETERS[query]).items():
        assert _refused(admin.at(version), "GET", query) == looked_at, f"at {version}"
