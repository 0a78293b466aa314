"""Requests that create, change, await and delete servers and other resources over HTTP."""

from typing import Any
from urllib.parse import parse_qs, urlsplit

from tests.support.compute_client import BASE, PASSWORD, ComputeClient
from tests.support.waiting import TIMEOUT, wait_until

VOLUME, NETWORK, IMAGE, PLACEMENT = "/volume/v3", "/networking/v2.0", "/image/v2", "/placement"
IDENTITY = "/identity/v3"
Server = str | dict[str, Any]
"""A server's id, or its document."""


def image(client: ComputeClient, name: str = "cirros-0.6.3-x86_64-disk") -> str:
    """The id of an image."""
    return str(client.get(f"/images?name={name}", service=IMAGE)["images"][0]["id"])


def root_disk(image_id: str) -> dict[str, Any]:
    """The entry of `block_device_mapping_v2` for the image of `imageRef`, which is needed beside other disks."""
    return {"uuid": image_id, "source_type": "image", "destination_type": "local", "boot_index": 0}


def root_volume(image_id: str) -> dict[str, Any]:
    """The entry of `block_device_mapping_v2` for a new root volume of 1 GB, which is deleted with its server."""
    return root_disk(image_id) | {"destination_type": "volume", "volume_size": 1, "delete_on_termination": True}


def network(client: ComputeClient, name: str = "private") -> str:
    """The id of a network."""
    return str(client.get(f"/networks?name={name}", service=NETWORK)["networks"][0]["id"])


def flavor(client: ComputeClient, name: str) -> str:
    """The id of a flavor."""
    return next(str(row["id"]) for row in client.get("/flavors")["flavors"] if row["name"] == name)


def create(client: ComputeClient, **values: Any) -> str:
    """POST a server of the smallest flavor; its id. Without `networks`, on the network private."""
    server = {"name": "s", "flavorRef": "42"} | values
    if "networks" not in server:
        server["networks"] = [{"uuid": network(client)}]
    if "imageRef" not in server and "block_device_mapping_v2" not in server:
        server["imageRef"] = image(client)
    return str(client.ok("POST", "/servers", {"server": server}, status=202)["server"]["id"])


def _get_path(server: Server) -> str:
    return f"/servers/{server if isinstance(server, str) else server['id']}"


def wait_for_status(client: ComputeClient, server: Server, status: str, seconds: float = TIMEOUT) -> dict[str, Any]:
    """Wait until the server has the given status and no task state. Raises AssertionError on an unexpected ERROR."""

    def found() -> dict[str, Any] | None:
        shown: dict[str, Any] = client.get(_get_path(server))["server"]
        assert status == "ERROR" or shown["status"] != "ERROR", shown.get("fault")
        quiet = shown["OS-EXT-STS:task_state"] is None
        return shown if shown["status"] == status and quiet else None

    shown: dict[str, Any] = wait_until(found, seconds)
    return shown


def wait_for_build(client: ComputeClient, server: Server) -> dict[str, Any]:
    """Wait until the server is ACTIVE or ERROR, and return it."""
    path = _get_path(server)
    return wait_until(lambda: (shown := client.get(path)["server"])["status"] in ("ACTIVE", "ERROR") and shown)


def build_server_body(client: ComputeClient, **values: Any) -> dict[str, Any]:
    """Return the body of a request for a server of the smallest flavor, from the first image."""
    first = client.get("/images?status=active", service=IMAGE)["images"][0]["id"]
    return {"server": {"name": "s", "flavorRef": "42", "imageRef": first} | values}


def boot(client: ComputeClient, **values: Any) -> dict[str, Any]:
    """A new server that is ACTIVE."""
    return wait_for_status(client, create(client, **values), "ACTIVE")


def boot_bare(client: ComputeClient, **values: Any) -> dict[str, Any]:
    """A new server without a network, from the first image, that is ACTIVE or ERROR."""
    first = client.get("/images?status=active", service=IMAGE)["images"][0]["id"]
    client = client.at("2.37") if client.version == "2.1" else client
    return wait_for_build(client, create(client, **{"imageRef": first, "networks": "none"} | values))


def act(
    client: ComputeClient,
    server: Server,
    action: str,
    value: Any = None,
    status: int = 202,
    until: str = "",
    **more: Any,
) -> Any:
    """Request a server action, assert the response's status, and return its body. until: a server status to await."""
    body = client.ok("POST", f"{_get_path(server)}/action", {action: value}, status=status, **more)
    if until:
        wait_for_status(client, server, until)
    return body


def delete(client: ComputeClient, *servers: str) -> None:
    """Delete servers and wait until they are gone."""
    for server in servers:
        client.ok("DELETE", f"/servers/{server}", status=204)
    for server in servers:
        server_gone(client, server)


def server_gone(client: ComputeClient, server_id: str, seconds: float = TIMEOUT) -> None:
    """Wait until the server no longer exists."""
    wait_until(lambda: client.status("GET", f"/servers/{server_id}") == 404, seconds)


def volume(client: ComputeClient, status: str = "available", **values: Any) -> str:
    """A new volume of 1 GB that has come to this status; its id."""
    made = client.ok("POST", "/volumes", {"volume": {"size": 1} | values}, service=VOLUME)["volume"]["id"]
    wait_for_volume_status(client, made, status)
    return str(made)


def wait_for_volume_status(client: ComputeClient, volume_id: str, status: str) -> dict[str, Any]:
    """Wait until the volume has the given status, and return it."""

    def found() -> dict[str, Any] | None:
        shown: dict[str, Any] = client.get(f"/volumes/{volume_id}", service=VOLUME)["volume"]
        return shown if shown["status"] == status else None

    shown: dict[str, Any] = wait_until(found)
    return shown


def volume_gone(client: ComputeClient, volume_id: str) -> None:
    """Wait until the volume no longer exists."""
    wait_until(lambda: client.status("GET", f"/volumes/{volume_id}", service=VOLUME) == 404)


def attach_volume(client: ComputeClient, server: Server, volume_id: str) -> None:
    """Attach a volume, and wait until it is in use."""
    client.ok("POST", f"{_get_path(server)}/os-volume_attachments", {"volumeAttachment": {"volumeId": volume_id}})
    wait_for_volume_status(client, volume_id, "in-use")


def upload_image(client: ComputeClient, data: bytes = b"disk", **properties: Any) -> str:
    """Create a raw image with this data, and return its id."""
    record = {"name": "other", "disk_format": "raw", "container_format": "bare"} | properties
    made = client.ok("POST", "/images", record, service=IMAGE, status=201)["id"]
    headers = {"X-Auth-Token": client.token, "Content-Type": "application/octet-stream"}
    assert client.transport.send("PUT", f"{BASE}{IMAGE}/images/{made}/file", headers, data)[0] == 204
    return str(made)


def create_user(admin: ComputeClient, name: str, role: str = "member", project: str = "") -> tuple[str, str]:
    """Create a user with a role in a project, by default a new one of the same name. Return the ids of both."""
    values = {"name": name, "domain_id": "default"}
    user = admin.ok("POST", "/users", {"user": values | {"password": PASSWORD}}, service=IDENTITY)["user"]["id"]
    project = project or admin.ok("POST", "/projects", {"project": values}, service=IDENTITY)["project"]["id"]
    role_id = admin.get(f"/roles?name={role}", service=IDENTITY)["roles"][0]["id"]
    admin.ok("PUT", f"/projects/{project}/users/{user}/roles/{role_id}", service=IDENTITY)
    return user, project


def console(client: ComputeClient, server: dict[str, Any]) -> str:
    return act(client, server, "os-getConsoleOutput", {}, 200)["output"]


def wait_for_latest_action(client: ComputeClient, server: dict[str, Any]) -> tuple[str, list[tuple[str, str]]]:
    """Wait for the latest instance action to finish; return its name and its (event, result) pairs."""

    def found() -> tuple[str, list[tuple[str, str]]] | None:
        path = f"/servers/{server['id']}/os-instance-actions"
        last = client.at("2.58").get(path)["instanceActions"][0]
        shown = client.at("2.58").get(f"{path}/{last['request_id']}")["instanceAction"]
        events = [(event["event"], event["result"]) for event in shown["events"]]
        return (last["action"], events) if events and all(result for _, result in events) else None

    return wait_until(found)


def open_console(client: ComputeClient, server: dict[str, Any], protocol: str, console_type: str) -> str:
    """Open a remote console and return its URL."""
    body = {"remote_console": {"protocol": protocol, "type": console_type}}
    found = client.at("latest").ok("POST", f"/servers/{server['id']}/remote-consoles", body, status=200)
    assert found["remote_console"] | {"url": ""} == {"protocol": protocol, "type": console_type, "url": ""}
    return str(found["remote_console"]["url"])


def token_of(url: str) -> str:
    """The token in the address of a console."""
    arguments = parse_qs(urlsplit(url).query)
    if "path" in arguments:
        arguments = parse_qs(urlsplit(arguments["path"][0]).query)
    return arguments["token"][0]


def create_aggregate(admin, name, *hosts, **fields):
    """Create an aggregate with these hosts, and return its id."""
    number = admin.ok("POST", "/os-aggregates", {"aggregate": {"name": name, **fields}}, status=200)["aggregate"]["id"]
    for host in hosts:
        admin.ok("POST", f"/os-aggregates/{number}/action", {"add_host": {"host": host}}, status=200)
    return number
