"""Wrappers of services, bus and hypervisor driver that record side effects and inject failures."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import sqlalchemy as sa

from kilonova.agent.image_sources import AgentSources
from kilonova.bus.calls import CommandReport
from kilonova.bus.guest import Disk, GuestSpec, Version
from kilonova.bus.in_process import LocalBus
from kilonova.bus.live_migration import DriverData, Plan, Progress
from kilonova.bus.rpc_method import Call
from kilonova.clients.network import HttpNetwork
from kilonova.clients.rest import TransportError
from kilonova.compute.servers.lookup import find
from kilonova.compute.servers.storage import volume_swap
from kilonova.core.concurrency.pool import Executor
from kilonova.core.context import Context, preserved
from kilonova.core.errors import Unavailable
from kilonova.db.queries import block_devices
from kilonova.http.transport import WsgiTransport
from kilonova.virt.driver import Device, GuestAborted, GuestFailed, GuestState, Keep, PowerTarget
from kilonova.virt.simulated.driver import SimulatedDriver

if TYPE_CHECKING:
    from tests.workflows.cloud import Cloud
SERVICE = "5" * 32


class FaultyTransport:
    """A transport to a service that records successful calls. Services listed in `away` are unreachable."""

    def __init__(self, app: Any, name: str, cloud: Cloud) -> None:
        self._inner, self._name, self._cloud = WsgiTransport(app), name, cloud

    def send(self, method: str, url: str, headers: Any, body: Any) -> Any:
        if self._name in self._cloud.away:
            raise TransportError(f"{self._name} is away")
        refusal = self._cloud.refuse.get((self._name, method))
        if refusal is not None and refusal[0] in url:
            return refusal[1], {"content-type": "application/json"}, refusal[2]
        transport_fault = self._cloud.faults.transport_fault("request", f"{method} {url.split('?')[0]}")
        if transport_fault.isdigit():
            return int(transport_fault), {"content-type": "application/json"}, b'{"error": {"message": "a mishap"}}'
        if method != "GET":
            self._cloud.faults.before_effect(f"{self._name} {method}")
        answer = self._inner.send(method, url, headers, body)
        self._cloud.calls.append(f"{self._name} {method} {url.split('?')[0]}")
        if method != "GET" and answer[0] < 300:
            self._cloud.faults.effect(f"{self._name} {method}")
        if transport_fault:
            raise TransportError("timed out")
        return answer

    def open(self, method: str, url: str, headers: Any, body: Any) -> Any:
        whole = body if body is None or isinstance(body, bytes) else b"".join(body)
        status, answered, content = self.send(method, url, headers, whole)
        return status, answered, iter((content,))


class LossyBus(LocalBus):
    """A bus that drops or duplicates a message when that fault is injected."""

    def __init__(self, pool: Executor, cloud: Cloud) -> None:
        super().__init__(pool)
        self._cloud = cloud

    def cast(self, row: Call[Any, Any], request: Any, *, to: str = "", ctx: Context | None = None) -> None:
        for _ in range({"": 1, "lost": 0, "doubled": 2}[self._cloud.faults.transport_fault("message", row.name)]):
            super().cast(row, request, to=to, ctx=ctx)


def wrap_with_agent_kill(cloud: Cloud, keep_result: Callable[[CommandReport], None]) -> Callable[..., None]:
    """Wrap the agent's `store_result`, so the agent can be killed after a command but before storing its result."""

    def restart() -> None:
        cloud.stop_agent()
        cloud.start_agent()

    def keep(report: CommandReport) -> None:
        if cloud.faults.transport_fault("command", report.ticket.step):
            cloud.process.pool.tasks.appendleft((restart, ()))
            raise RuntimeError("the agent is killed")
        keep_result(report)

    return keep


class SlowNetwork(HttpNetwork):
    """A network client for a slow backend: ports are reported as DOWN until they are plugged."""

    plugged: set[str]

    def _seen(self, port: dict[str, Any]) -> dict[str, Any]:
        return port if port["id"] in self.plugged else port | {"status": "DOWN"}

    def list_ports(self, **filters: Any) -> list[dict[str, Any]]:
        return [self._seen(port) for port in super().list_ports(**filters)]

    def create_port(self, body: dict[str, Any]) -> dict[str, Any]:
        return self._seen(super().create_port(body))

    def create_ports(self, bodies: list[dict[str, Any]]) -> list[dict[str, Any]]:
        return [self._seen(port) for port in super().create_ports(bodies)]

    def update_port(self, port: str, body: dict[str, Any]) -> dict[str, Any]:
        return self._seen(super().update_port(port, body))


class CloudSources(AgentSources):
    """The images of a cloud. Config drives are empty: the cloud has no metadata service."""

    def __init__(self, cloud: Cloud) -> None:
        self._images = cloud.images

    def config_drive(self, guest: GuestSpec) -> Mapping[str, bytes]:
        return {}


class FaultyDriver(SimulatedDriver):
    """A simulated driver that fails on chosen hosts and reports each side effect as a crash point."""

    cloud: Cloud

    def start(self, host: str, guest: GuestSpec, *, paused: bool = False) -> GuestState:
        self.cloud.spawns.append((guest.uuid, host))
        self.cloud.passwords.append(guest.admin_password)
        fails = self.cloud.failing_spawns > 0
        self.cloud.failing_spawns -= fails
        if fails or host in self.cloud.bad_hosts or guest.name in self.cloud.bad_names:
            raise GuestFailed(host=host, reason="no luck")
        if host in self.cloud.fatal_hosts:
            raise GuestAborted(host=host, reason="no hope")
        made = super().start(host, guest, paused=paused)
        self.cloud.faults.effect("spawn")
        return made

    def remove(self, host: str, server: str, disks: Sequence[Disk], *, keep: Keep = "nothing") -> None:
        super().remove(host, server, disks, keep=keep)
        self.cloud.faults.effect("destroy")

    def power(self, host: str, server: str, state: PowerTarget, timeout: int) -> GuestState:
        reached = super().power(host, server, state, timeout)
        self.cloud.faults.effect("power")
        return reached

    def pack(self, host: str, server: str, migration: str) -> Mapping[str, Any]:
        packed = super().pack(host, server, migration)
        self.cloud.faults.effect("pack")
        return packed

    def unpack(self, host: str, guest: GuestSpec, migration: str, packed: Mapping[str, Any]) -> None:
        super().unpack(host, guest, migration, packed)
        if self.cloud.failing_spawns:
            self.cloud.failing_spawns -= 1
            raise GuestFailed(reason="the disk is full")
        self.cloud.faults.effect("unpack")

    def discard(self, host: str, server: str, migration: str, version: Version, disks: Sequence[Disk]) -> None:
        super().discard(host, server, migration, version, disks)
        self.cloud.faults.effect("discard")

    def attach(self, host: str, server: str, device: Device) -> None:
        super().attach(host, server, device)
        self.cloud.faults.effect("attach disk")

    def detach(self, host: str, server: str, device: Device, timeout: int) -> None:
        super().detach(host, server, device, timeout)
        self.cloud.faults.effect("detach disk")

    def offer(self, host: str, migration: str, guest: GuestSpec, description: DriverData) -> DriverData:
        if host in self.cloud.bad_hosts:
            raise GuestFailed(host=host, reason="no luck")
        offered = super().offer(host, migration, guest, description)
        self.cloud.faults.effect("offer")
        return offered

    def migrate(self, host: str, server: str, plan: Plan) -> Progress:
        progress = super().migrate(host, server, plan)
        self.cloud.faults.effect("migrate")
        return progress

    def land(self, host: str, server: str, migration: str, handover: DriverData) -> GuestState:
        landed = super().land(host, server, migration, handover)
        self.cloud.faults.effect("land")
        return landed

    def withdraw(self, host: str, server: str, migration: str, disks: Sequence[Disk]) -> bool:
        withdrawn = super().withdraw(host, server, migration, disks)
        self.cloud.faults.effect("withdraw")
        return withdrawn


class ComputeForVolumes:
    """The volume service's client of compute. It sends no events: `Cloud.pump` reads them from the outbox."""

    def __init__(self, cloud: Cloud) -> None:
        self._cloud = cloud

    def send(self, events: list[dict[str, str]]) -> None:
        raise AssertionError(events)

    def get_attachment_id(self, server: str, volume: str) -> str | None:
        devices = block_devices.list_for_server(self._cloud.files["cell1"], server)
        return next((device.attachment_id for device in devices if device.volume_id == volume), None)

    def swap_volume(self, server: str, old: str, new: str) -> None:
        """Start the volume swap that the volume service requests for a volume migration."""
        ctx = self._cloud.context
        with preserved():
            ctx.update_store()
            try:
                volume_swap.swap(self._cloud.api, ctx, find(self._cloud.api, ctx, server), old, new)
            except sa.exc.OperationalError as error:
                raise Unavailable from error  # as the API answers


def wrap_with_fake_auth(app: Any, script: str, users: dict[str, Context] | None = None) -> Any:
    """Wrap a WSGI application with fake authentication middleware.

    users: request contexts by valid token. Without it, every request comes from the service user.
    """

    def call(environ: dict[str, Any], start_response: Any) -> Any:
        environ["SCRIPT_NAME"] = script
        token = environ.get("HTTP_X_AUTH_TOKEN")
        who = {"roles": ["admin", "service"], "is_admin": True, "project_id": SERVICE, "user_id": SERVICE}
        if users is not None and token != "token":
            if token not in users:
                start_response("401 Unauthorized", [("Content-Type", "application/json")])
                return [b"{}"]
            who = {name: getattr(users[token], name) for name in who}
        service_roles = ["service"] if environ.get("HTTP_X_SERVICE_TOKEN") else []
        environ["kilonova.context"] = Context(overwrite=False, service_roles=service_roles, **who)
        return app(environ, start_response)

    return call
