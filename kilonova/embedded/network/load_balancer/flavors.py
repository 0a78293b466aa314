"""Providers, flavors and availability zones of load balancers. They are checked and stored, and change nothing."""

from __future__ import annotations

from typing import Final

from kilonova.core import json
from kilonova.embedded.database_access import Row, Rows
from kilonova.embedded.network import field_types
from kilonova.embedded.network.api_conventions import Op, Request
from kilonova.embedded.network.load_balancer import errors, tables
from kilonova.embedded.network.load_balancer.api_conventions import (
    DESCRIPTION,
    FOR_ADMINS,
    build_not_found,
    require,
    require_admin,
)
from kilonova.embedded.resource import crud
from kilonova.embedded.resource.definition import REQUIRED, Attribute, Caller, Resource, get_caller
from kilonova.http.fields import Enum, Query, Str
from kilonova.sql.connection import Connection

PROVIDERS: Final = ("amphora", "octavia", "ovn")
"""The names that clouds commonly offer; the first is the default."""
_CAPABILITIES: Final = {
    "flavor": {
        "loadbalancer_topology": "SINGLE or ACTIVE_STANDBY",
        "compute_flavor": "The id of the amphorae's flavor",
        "amp_image_tag": "The tag of the amphorae's image",
        "sriov_vip": "Whether the VIP port uses SR-IOV",
        "allow_member_sriov": "Whether member ports may use SR-IOV",
    },
    "availability_zone": {
        "compute_zone": "The availability zone of the amphorae",
        "volume_zone": "The availability zone of the amphorae's volumes",
        "management_network": "The id of the amphorae's management network",
        "valid_vip_networks": "The ids of the networks that VIPs may use",
    },
}
"""The keys of a profile's data, by the kind of profile."""
_NAME: Final = Str(1, 255, pattern=r"^[^\x00]*$")


def _refuse_if_used(c: Connection, users: Rows, where: Row, title: str, key: str) -> None:
    if users.any(c, where):
        raise errors.ResourceConflict(f"{title} {key} is in use and cannot be modified.")


def _declare_profile(kind: str, title: str, rows: Rows, users: Rows) -> Resource:
    def check(row: Row) -> None:
        try:
            data = json.loads(row["data"])
        except ValueError:
            data = None
        require(isinstance(data, dict), f"{kind}_data must be a JSON object")
        unknown = ", ".join(sorted(data.keys() - _CAPABILITIES[kind].keys()))
        require(not unknown, f"the provider does not support {unknown}")

    def create(c: Connection, caller: Caller, row: Row) -> None:
        check(row)
        profile.insert(c, row)

    def update(c: Connection, caller: Caller, row: Row, changes: Row) -> None:
        if changes.keys() - {"name"}:
            _refuse_if_used(c, users, {"profile_id": row["id"]}, title, row["id"])
        check(row | changes)

    def delete(c: Connection, caller: Caller, row: Row) -> None:
        _refuse_if_used(c, users, {"profile_id": row["id"]}, title, row["id"])
        rows.remove(c, row)

    name = "flavorprofile" if kind == "flavor" else f"{kind}_profile"
    profile = Resource(
        name, f"{name}s", rows, build_not_found(title), FOR_ADMINS,
        (
            Attribute("id"),
            Attribute("name", _NAME, REQUIRED),
            Attribute("provider_name", Enum(*PROVIDERS), REQUIRED),
            Attribute(f"{kind}_data", field_types.text(4096), REQUIRED, column="data"),
        ),
        owned=False, create=create, update=update, delete=delete,
    )  # fmt: skip
    return profile


def _declare_choice(kind: str, title: str, rows: Rows, profile: Resource, key: str, column: str) -> Resource:
    """Declare flavors or zones. Load balancers have the value of `key` in their `column`."""

    def create(c: Connection, caller: Caller, row: Row) -> None:
        crud.fetch(c, caller, profile, row["profile_id"], lock=True)
        choice.insert(c, row)

    def delete(c: Connection, caller: Caller, row: Row) -> None:
        _refuse_if_used(c, tables.load_balancers, {column: row[key]}, title, row[key])
        rows.remove(c, row)

    choice = Resource(
        kind, f"{kind}s", rows, build_not_found(title), FOR_ADMINS,
        (
            *([Attribute("id")] if key == "id" else []),
            Attribute("name", _NAME, REQUIRED, set="both" if key == "id" else "create"),
            DESCRIPTION,
            Attribute("enabled", field_types.FLAG, True),
            Attribute(f"{kind}_profile_id", field_types.UUID, REQUIRED, set="create", column="profile_id"),
        ),
        owned=False, create=create, delete=delete,
    )  # fmt: skip
    return choice


FLAVOR_PROFILE: Final = _declare_profile("flavor", "Flavor Profile", tables.flavor_profiles, tables.flavors)
FLAVOR: Final = _declare_choice("flavor", "Flavor", tables.flavors, FLAVOR_PROFILE, "id", "flavor_id")
ZONE_PROFILE: Final = _declare_profile(
    "availability_zone", "Availability Zone Profile", tables.zone_profiles, tables.zones
)
ZONE: Final = _declare_choice(
    "availability_zone", "Availability Zone", tables.zones, ZONE_PROFILE, "name", "availability_zone"
)


def resolve(c: Connection, load_balancer: Row) -> None:
    """Check a new load balancer's flavor and zone, and choose its provider. Raises ValidationFailure."""
    for rows, key, name in ((tables.flavors, "id", "flavor_id"), (tables.zones, "name", "availability_zone")):
        if (value := load_balancer[name]) is not None:
            found = rows.find(c, {key: value}, lock=True)
            require(found, f"{value} is not a valid {name}")
            require(found[0]["enabled"], f"the {name} {value} is disabled")
            if rows is tables.flavors:
                provider = tables.flavor_profiles.find(c, {"id": found[0]["profile_id"]})[0]["provider_name"]
                require(load_balancer["provider"] in (None, provider), f"the flavor needs the provider {provider}")
                load_balancer["provider"] = provider
    load_balancer["provider"] = load_balancer["provider"] or PROVIDERS[0]


def _list_providers(req: Request) -> Row:
    return {"providers": [{"name": name, "description": "Simulated; forwards no traffic"} for name in PROVIDERS]}


def _list_capabilities(req: Request) -> Row:
    require_admin(get_caller(req))
    if req.path["provider"] not in PROVIDERS:
        raise errors.ResourceNotFound(kind="Provider", id=req.path["provider"])
    key = req.path_info.rpartition("/")[2]
    found = _CAPABILITIES[key.removesuffix("_capabilities")]
    return {key: [{"name": name, "description": text} for name, text in found.items()]}


OPS: Final = (
    Op("GET", "/v2/lbaas/providers", _list_providers, query=Query()),
    *(Op("GET", f"/v2/lbaas/providers/{{provider}}/{kind}_capabilities", _list_capabilities) for kind in _CAPABILITIES),
)
