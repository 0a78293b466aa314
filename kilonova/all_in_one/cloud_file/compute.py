"""The flavors, key pairs, hosts and availability zones of a cloud file."""

from __future__ import annotations

import base64
import hashlib
from typing import Any

from kilonova.all_in_one.cloud_file.projects import list_ids
from kilonova.all_in_one.cloud_file.requests import COMPUTE, Api, blame
from kilonova.conf.cloud_file import CloudFile, Flavor
from kilonova.core.escaping import to_url_segment


def apply_flavors(api: Api, file: CloudFile) -> None:
    """Create the flavors. One that has the same name or id, but differs, is replaced: servers keep their own copy."""
    existing = api.list(f"{COMPUTE}/flavors/detail?is_public=None", "flavors") if file.declared.flavors else []
    declared_ids = {flavor.id for flavor in file.declared.flavors}
    for flavor in file.declared.flavors:
        wanted = _to_request(flavor)
        same = [one for one in existing if flavor.name.lower() == one["name"].lower() or flavor.id == one["id"]]
        complete = wanted | {"extra_specs": flavor.extra_specs}
        if any(_matches(one, complete) and (flavor.id or one["id"] not in declared_ids) for one in same):
            continue
        with blame(file, flavor):
            for one in same:
                api.call("DELETE", f"{COMPUTE}/flavors/{to_url_segment(one['id'])}")
                existing.remove(one)
            kept = {"id": same[0]["id"]} if same and same[0]["id"] not in declared_ids else {}
            created = api.call("POST", f"{COMPUTE}/flavors", {"flavor": kept | wanted})["flavor"]
        for key, value in flavor.extra_specs.items():
            with blame(file, flavor, f"extra_specs.{key}"):
                path = f"{COMPUTE}/flavors/{to_url_segment(created['id'])}/os-extra_specs"
                api.call("POST", path, {"extra_specs": {key: value}})


def _to_request(flavor: Flavor) -> dict[str, Any]:
    values = {name: getattr(flavor, name) for name in ("name", "vcpus", "ram", "disk", "swap", "description")}
    values |= {"OS-FLV-EXT-DATA:ephemeral": flavor.ephemeral, "os-flavor-access:is_public": True}
    return values | ({"id": flavor.id} if flavor.id else {})


def _matches(shown: dict[str, Any], wanted: dict[str, Any]) -> bool:
    return all(shown[name] == value for name, value in wanted.items())


def apply_keypairs(api: Api, file: CloudFile) -> None:
    """Create the key pairs of the user demo. One that has the same name, but another public key, is replaced."""
    if not file.declared.keypairs:
        return
    path, user = f"{COMPUTE}/os-keypairs", list_ids(api, "users")["demo"]
    existing = {one["keypair"]["name"]: one["keypair"] for one in api.call("GET", f"{path}?user_id={user}")["keypairs"]}
    for pair in file.declared.keypairs:
        shown = existing.get(pair.name)
        if shown and shown["type"] == pair.type and pair.public_key in (None, shown["public_key"]):
            continue
        wanted = {"name": pair.name, "type": pair.type, "public_key": pair.public_key or _build_placeholder(pair.name)}
        with blame(file, pair):
            if shown:
                api.call("DELETE", f"{path}/{to_url_segment(pair.name)}?user_id={user}")
            api.call("POST", path, {"keypair": wanted | {"user_id": user}})


def _build_placeholder(name: str) -> str:
    """Return a public key that is the same after each reset. It is a hash, so no private key is known for it."""
    key = b"\0\0\0\x0bssh-ed25519\0\0\0\x20" + hashlib.sha256(name.encode()).digest()
    return f"ssh-ed25519 {base64.b64encode(key).decode()} placeholder"


def _list_services(api: Api) -> dict[str, Any]:
    services = api.call("GET", f"{COMPUTE}/os-services?binary=nova-compute")["services"]
    return {service["host"]: service for service in services}


def check_hosts(api: Api, file: CloudFile, hosts: list[str]) -> None:
    """Raise CloudFileInvalid if the file would remove a host that has servers, or move it to another zone."""
    zones = file.assign_zones(hosts)
    for host, service in _list_services(api).items():
        removed, moved = file.hosts and host not in file.hosts, zones.get(host, service["zone"]) != service["zone"]
        query = f"all_tenants=1&limit=1&host={to_url_segment(host)}"
        if (removed or moved) and api.call("GET", f"{COMPUTE}/servers?{query}")["servers"]:
            change = "remove it" if removed else f"move it from the zone {service['zone']} to {zones[host]}"
            cause = f"the host {host} has servers, so the file cannot {change}"
            raise file.fail(file.hosts.get(host, file.declared), cause, "hosts" if file.hosts else "zones")


def apply_hosts(api: Api, file: CloudFile, hosts: list[str]) -> None:
    """Put the hosts into their zones, each of which is an aggregate, and remove hosts that the file does not have."""
    zones, services = file.assign_zones(hosts), _list_services(api)
    aggregates = api.call("GET", f"{COMPUTE}/os-aggregates")["aggregates"]
    for host in services.keys() - file.hosts.keys() if file.hosts else ():
        api.call("DELETE", f"{COMPUTE}/os-services/{services[host]['id']}")
    for host, zone in zones.items():
        with blame(file, file.hosts.get(host, file.declared), "zone" if file.hosts else "zones"):
            for one in aggregates:
                if host in one["hosts"] and one["availability_zone"] not in (None, zone):
                    api.call("POST", f"{COMPUTE}/os-aggregates/{one['id']}/action", {"remove_host": {"host": host}})
            own = [one for one in aggregates if one["availability_zone"] == zone]
            if not own:
                name = zone if all(one["name"] != zone for one in aggregates) else f"zone-{zone}"
                body = {"aggregate": {"name": name, "availability_zone": zone}}
                own = [api.call("POST", f"{COMPUTE}/os-aggregates", body)["aggregate"] | {"hosts": []}]
                aggregates += own
            if all(host not in one["hosts"] for one in own):
                api.call("POST", f"{COMPUTE}/os-aggregates/{own[0]['id']}/action", {"add_host": {"host": host}})
