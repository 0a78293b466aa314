"""Requests that Kilonova accepts, and whose rows Nova's tables or classes refuse as they are."""

import json

from tests.scenario import pinned_servers
from tests.support import resources
from tests.support.resources import PLACEMENT
from tests.support.waiting import wait_until
from tests.takeover import offline

CONFIG = pinned_servers.CONFIG
PUBLIC_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIOMqqnkVzrm0SdG6UOoqKLsabgH5C9okWi0dh2l9GKJl"


def open_databases(cloud):
    """Return the databases of a cloud in this process, for the commands of a takeover."""
    names = {"placement_copy": "placement"}
    return offline.Kilonova(
        cloud.directory / "export.conf",
        lambda name: f"sqlite:///{cloud.directory}/databases/{names.get(name, name)}.db",
    )


def send(cloud):
    """Send the requests, and return the ids of the servers by a word."""
    admin, member = cloud.admin.at("2.92"), cloud.demo.at("2.92")
    _add_settings(admin, member)
    for name, comment in (("deploy", "me"), ("Deploy", "🚀"), ("deploy-2", "x"), ("DEPLOY", "é" * 30_000)):
        member.ok("POST", "/os-keypairs", {"keypair": {"name": name, "public_key": f"{PUBLIC_KEY} {comment}"}})
    member.ok("POST", "/os-server-groups", {"server_group": {"name": "🚀", "policy": "affinity"}})
    image = resources.upload_image(member, **{"hw_vif_model": "igb", "k" * 255: "long"})
    values = {
        "name": "web 🚀",
        "description": "🚀" * 255,
        "imageRef": image,
        "flavorRef": "SMALL",
        "key_name": "DEPLOY",
        "metadata": {"role": "🚀", "Role": "é"},
        "tags": ["web", "Web", "wéb", "web ", "🚀", "🎉", "🚀" * 60, "🎉" * 60],
        "availability_zone": "zone 🚀",
    }
    servers = {"odd": resources.boot_bare(member, **values)}
    for alias in ("gpu", "vf"):
        flavor = pinned_servers.flavor(cloud, alias, 1, pci_alias=f"{alias}:1")
        servers[alias] = resources.boot_bare(member, name=alias, flavorRef=flavor, imageRef=resources.image(member))
    assert {server["status"] for server in servers.values()} == {"ACTIVE"}, servers
    resources.act(admin, servers["gpu"], "migrate", until="VERIFY_RESIZE")
    resources.act(admin, servers["gpu"], "confirmResize", status=204, until="ACTIVE")
    resources.act(member, servers["odd"], "lock", {"locked_reason": "🔒"})
    servers |= _use_volumes_and_ports(member)
    _add_providers(admin)
    databases = open_databases(cloud)
    wait_until(lambda: len(list_reported_devices(databases)) == 2)
    return {word: server["id"] for word, server in servers.items()}


def _use_volumes_and_ports(member):
    image, network = resources.image(member), resources.network(member)
    request = {
        "server": {
            "name": "🚀" * 255,
            "flavorRef": "42",
            "networks": [{"uuid": network, "tag": "🚀" * 60}],
            "block_device_mapping_v2": [resources.root_volume(image) | {"tag": "🚀"}],
        },
        "os:scheduler_hints": {"mine 🚀": ["🚀", 1, None, {"a": "b"}]},
    }
    servers = {}
    for word in ("attached", "shelved", "deleted"):
        servers[word] = resources.wait_for_status(member, member.ok("POST", "/servers", request)["server"], "ACTIVE")
    resources.act(member, servers["shelved"], "shelve", until="SHELVED_OFFLOADED")
    resources.delete(member, servers.pop("deleted")["id"])
    return servers


def list_reported_devices(databases):
    """Return (server, host, address) for each PCI device that an agent has reported as held."""
    return sorted(
        (row["server"], host, row["device"]["address"])
        for host, stats in databases.sql("cell1", "SELECT host, stats FROM compute_nodes")
        for row in json.loads(stats).get("held_pci_devices", ())
        if "server" in row
    )


def _add_settings(admin, member):
    for name in ("small", "SMALL"):
        flavor = {"id": name, "name": name, "vcpus": 1, "ram": 64, "disk": 1, "description": "é" * 30_000}
        admin.ok("POST", "/flavors", {"flavor": flavor | {"os-flavor-access:is_public": False}})
    admin.ok("POST", "/flavors/SMALL/action", {"addTenantAccess": {"tenant": member.project}})
    specs = {"Team": "a", "team": "🚀"}
    admin.ok("POST", "/flavors/SMALL/os-extra_specs", {"extra_specs": specs})
    for name, zone in (("rack", {"availability_zone": "zone 🚀"}), ("Räck", {})):
        aggregate = admin.ok("POST", "/os-aggregates", {"aggregate": {"name": name, **zone}})["aggregate"]["id"]
        admin.ok("POST", f"/os-aggregates/{aggregate}/action", {"add_host": {"host": "sim-0001"}})
        admin.ok("POST", f"/os-aggregates/{aggregate}/action", {"set_metadata": {"metadata": specs}})
    admin.ok("PUT", "/os-quota-class-sets/Default", {"quota_class_set": {"instances": 0}})


def _add_providers(admin):
    def send_to_placement(method, path, body):
        return admin.ok(method, path, body, service=PLACEMENT, OpenStack_API_Version="placement 1.36")

    aggregate = "abcdef00-0000-4000-8000-000000000000"
    for name in ("pool 🚀", "Pool 🚀"):
        provider = send_to_placement("POST", "/resource_providers", {"name": name})
        body = {"aggregates": [aggregate, aggregate.upper()], "resource_provider_generation": 0}
        send_to_placement("PUT", f"/resource_providers/{provider['uuid']}/aggregates", body)
