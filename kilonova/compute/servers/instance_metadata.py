"""The server data that the metadata service gives to a guest, and the password that a guest may post.

The metadata service has already identified the guest. Data that needs a Neutron call is loaded by separate functions.
"""

from __future__ import annotations

import base64
from ipaddress import ip_address
from typing import Any, Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.availability_zones import get_host_zone
from kilonova.compute.servers import details, lookup
from kilonova.compute.servers.lookup import FoundServer, ServerNotFound
from kilonova.compute.servers.network import port_ownership
from kilonova.compute.servers.storage import shares
from kilonova.core import ids
from kilonova.core.context import service_context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, NotFound
from kilonova.core.server import BlockDevice, Server, ServerExtra, ServerShare
from kilonova.db.queries import servers
from kilonova.sql.connection import Connection

_SEED_BYTES: Final = 512
_CHUNK: Final = 255
_PASSWORD_KEYS: Final = ("password_0", "password_1", "password_2", "password_3")  # system metadata keys
MAX_PASSWORD_BYTES: Final = _CHUNK * len(_PASSWORD_KEYS)
"""Maximum length in bytes of a password that a guest may set."""


class AddressNotFound(NotFound):
    """No server, or more than one, has the address."""

    code, message = "address_not_found", "There is no single server with the address {address}."


class GuestPasswordExists(Conflict):
    """The password is already set. It can be set only once, as any process in the guest could post one."""

    code, message = "guest_password_set", "The password has been set already."


class GuestPasswordUnusable(Invalid):
    """The posted password is too long or is not UTF-8 text."""

    code, message = "guest_password_unusable", "The password cannot be used: {why}."


@dataclass(frozen=True, slots=True)
class GuestData:
    """A server's data as exposed to its guest by the metadata service.

    random_seed: 512 random bytes, new for each request.
    shares: the shares that are mounted while the guest runs.
    """

    server: Server
    cell: str
    extra: ServerExtra
    devices: tuple[BlockDevice, ...]
    zone: str | None
    random_seed: bytes
    shares: tuple[ServerShare, ...] = ()

    @property
    def user_data(self) -> bytes | None:
        """The decoded user data; None if there is none."""
        text = self.extra.user_data
        return base64.b64decode(text) if text else None

    @property
    def files(self) -> list[tuple[str, bytes]]:
        """The injected files, as (path, content) pairs."""
        return [(file["path"], base64.b64decode(file["contents"])) for file in self.extra.personality]

    @property
    def password(self) -> str:
        """The password that the guest has set, or an empty string."""
        return get_password(self.server)


def get_password(server: Server) -> str:
    """Return the password that the server's guest has set, or an empty string."""
    return "".join(server.system_metadata.get(name) or "" for name in _PASSWORD_KEYS)


def load(api: ApiContext, uuid: str) -> GuestData:
    """Load the guest metadata of a server. Raises ServerNotFound, also if the server has no cell yet."""
    found = lookup.find(api, service_context(overwrite=False), uuid)
    if found.cell is None:
        raise ServerNotFound(server=uuid)
    host = None if found.server.is_imported else found.server.host  # its guest has seen the stored zone so far
    zone = get_host_zone(api, host) or found.server.availability_zone
    return GuestData(
        found.server,
        found.cell,
        lookup.get_extra(api, found),
        tuple(lookup.list_block_devices(api, found)),
        zone,
        ids.secret_bytes(_SEED_BYTES),
        tuple(share for share in shares.list_shares(api, found) if share.status in (shares.INACTIVE, shares.ACTIVE)),
    )


def find_server_by_address(api: ApiContext, address: str) -> str:
    """Return the UUID of the server that has a fixed IPv4 or IPv6 address.

    Raises AddressNotFound if there is none, if servers on several networks have the address, or if the port cannot be
    verified to belong to the server (`ports.may_identify`).
    """
    try:
        normalized = str(ip_address(address))
    except ValueError:
        raise AddressNotFound(address=address) from None
    ports = api.network.list_ports(fixed_ips=f"ip_address={normalized}", fields=["id", "device_id", "project_id"])
    device_ids = {port["device_id"] for port in ports if ids.is_uuid_like(port["device_id"])}
    matches = [
        server.uuid
        for server in lookup.load_from_cells(api, device_ids)
        if any(port_ownership.may_identify(port, server) for port in ports)
    ]
    if len(matches) != 1:
        raise AddressNotFound(address=address)
    return matches[0]


def get_subnets(api: ApiContext, data: GuestData) -> dict[str, dict[str, Any]]:
    """Return the subnets of the server's fixed addresses by id, as the network service shows them."""
    subnet_ids = sorted({fixed["subnet_id"] for vif in data.server.network_info for fixed in vif["fixed_ips"]})
    return {subnet["id"]: subnet for subnet in api.network.list_subnets(id=subnet_ids)} if subnet_ids else {}


def list_security_groups(api: ApiContext, data: GuestData) -> list[str]:
    """Return the names of the security groups of the server's ports."""
    found = FoundServer(data.server, data.cell)
    detail = details.load_detail(api, service_context(overwrite=False), found, details.ExpectedAttrs())
    return list(dict.fromkeys(detail.security_groups or ()))


def set_password(api: ApiContext, uuid: str, password: bytes) -> None:
    """Store the password that a guest sends, usually encrypted with the user's public key.

    Raises GuestPasswordUnusable, GuestPasswordExists, ServerNotFound.
    """
    if len(password) > MAX_PASSWORD_BYTES:
        raise GuestPasswordUnusable(why=f"it has more than {MAX_PASSWORD_BYTES} bytes")
    try:
        text = password.decode()
    except UnicodeDecodeError:
        raise GuestPasswordUnusable(why="it is not UTF-8") from None
    cell = load(api, uuid).cell
    with api.cells.database(cell).write() as connection:
        server = _lock_server(connection, uuid)
        if get_password(server):
            raise GuestPasswordExists
        _store_password(connection, server, text)


def clear_password(api: ApiContext, found: FoundServer) -> None:
    """Delete the password that a guest has set, so that it can set another."""
    if found.cell is not None:
        with api.cells.database(found.cell).write() as connection:
            _store_password(connection, _lock_server(connection, found.uuid), "")


def _lock_server(connection: Connection, uuid: str) -> Server:
    """Lock a server's row until the transaction ends, and return the server. Raises ServerNotFound."""
    servers.lock(connection, uuid)
    server = servers.read(connection, uuid)
    if server is None:
        raise ServerNotFound(server=uuid)
    return server


def _store_password(connection: Connection, server: Server, text: str) -> None:
    metadata = {key: value for key, value in server.system_metadata.items() if key not in _PASSWORD_KEYS}
    metadata |= {key: text[index * _CHUNK : (index + 1) * _CHUNK] for index, key in enumerate(_PASSWORD_KEYS) if text}
    servers.update(connection, server.uuid, {"system_metadata": metadata})
