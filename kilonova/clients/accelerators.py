"""Client for Cyborg (v2): device profiles, and the accelerator requests (ARQs) that give a server devices.

An ARQ is created for each device that a device profile requests. It is then bound to a host, a resource provider and a
server. Binding is asynchronous. When it ends, the ARQ's `state` changes and Cyborg sends an external event.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Protocol, Self

from kilonova.clients.rest import Doc, RestClient, format_query, quote_segment
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import NotFound

INITIAL, BOUND = "Initial", "Bound"
FAILED: Final = frozenset({"BindFailed", "Unbound", "Deleting"})
"""States in which an ARQ cannot become Bound any more."""

_WITH_PROJECT: Final = "2.1"
"""The first microversion in which a binding names the project."""


class DeviceProfileNotFound(NotFound):
    code, message = "device_profile_not_found", "Device profile {profile} could not be found."


@dataclass(frozen=True, slots=True)
class Binding:
    """The target of an accelerator request (ARQ) binding.

    hostname: the hypervisor's name.
    provider: the device's resource provider in Placement.
    """

    arq: str
    hostname: str
    provider: str
    server: str
    project_id: str


class Accelerators(Protocol):
    """Calls that compute makes to the accelerator service."""

    def as_user(self, ctx: Context | None) -> Self: ...

    def list_device_profiles(self, name: str) -> list[Doc]: ...

    def create_requests(self, profile: str) -> list[Doc]: ...

    def list_requests(self, server: str | None = None) -> list[Doc]: ...

    def bind(self, bindings: Iterable[Binding]) -> None: ...

    def delete_request(self, arq: str) -> bool: ...

    def delete_for_server(self, server: str) -> None: ...


class HttpAccelerators:
    """The accelerator service over its REST API. The endpoint is the root of the service, without `/v2`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    def as_user(self, ctx: Context | None) -> Self:
        """Return a client that uses the user's own token, if the request context has one."""
        return type(self)(self._rest.as_user(ctx))

    def list_device_profiles(self, name: str) -> list[Doc]:
        """Return the device profiles with this name.

        Their `groups` are maps with keys `resources:CLASS`, `trait:NAME` and `accel:…`.
        """
        body = self._rest.call("GET", "/v2/device_profiles" + format_query({"name": name}))
        return [row for row in body["device_profiles"] if row["name"] == name]

    def create_requests(self, profile: str) -> list[Doc]:
        """Create unbound ARQs for a profile; each has a `device_profile_group_id`. Raises DeviceProfileNotFound."""
        body = {"device_profile_name": profile}
        errors = {404: DeviceProfileNotFound}
        return list(self._rest.call("POST", _REQUESTS, json=body, errors=errors, profile=profile)["arqs"])

    def list_requests(self, server: str | None = None) -> list[Doc]:
        """Return the ARQs of a server, or all ARQs."""
        return list(self._rest.call("GET", _REQUESTS + format_query({"instance": server}))["arqs"])

    def bind(self, bindings: Iterable[Binding]) -> None:
        """Start binding accelerator requests (ARQs) to devices. All ARQs of a server must be bound in one call.

        Raises RemoteInvalid if Cyborg rejects the call, for example because the server already has bound ARQs.
        Raises RemoteNotFound if an ARQ is gone or has no free device. The ARQs before that one stay bound.
        """
        body = {binding.arq: _build_patch(binding) for binding in bindings}
        self._rest.call("PATCH", _REQUESTS, json=body, version=_WITH_PROJECT)

    def delete_request(self, arq: str) -> bool:
        """Delete an accelerator request, which frees its device. Returns False if it does not exist."""
        response = self._rest.request("DELETE", f"{_REQUESTS}?arqs={quote_segment(arq)}")
        if response.status == 404:
            return False
        return self._rest.expect(response) is None

    def delete_for_server(self, server: str) -> None:
        """Delete all ARQs that are bound to a server; does nothing if there are none."""
        self._rest.call("DELETE", _REQUESTS + format_query({"instance": server}))


_REQUESTS = "/v2/accelerator_requests"


def _build_patch(binding: Binding) -> list[Doc]:
    values = {
        "hostname": binding.hostname,
        "device_rp_uuid": binding.provider,
        "instance_uuid": binding.server,
        "project_id": binding.project_id,
    }
    return [{"path": f"/{name}", "op": "add", "value": value} for name, value in values.items()]
