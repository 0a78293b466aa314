"""Attaches, migrates and detaches for `kilonova doctor --hosts`, and verifies that each action has had its effect."""

from __future__ import annotations

from typing import Final

from kilonova.clients.rest import Doc
from kilonova.core import states
from kilonova.core.errors import KilonovaError
from kilonova.operate.doctor.boot_test import LOGS, BootTest
from kilonova.operate.doctor.report import CheckFailed

_VERSION: Final = "2.84"  # the first in which the events of an action have the reason for a failure
_HOST: Final = "OS-EXT-SRV-ATTR:host"
_TASK: Final = "OS-EXT-STS:task_state"
_MOVED: Final = ("completed", "finished", "confirming", "confirmed")
_NOT_MOVED: Final = ("error", "failed", "cancelled", "reverted")
_SETTLE_SECONDS: Final = 60.0  # for Neutron and Cinder to show the result of an action that has ended
_REASON_SECONDS: Final = 5.0


class ServerActions:
    """The actions on a running test server. Methods raise CheckFailed, and the errors of the REST clients."""

    def __init__(self, test: BootTest) -> None:
        self._test, self._resources = test, test.resources
        self.is_attached = False
        self._earlier_migrations: set[int] = set()

    def show(self) -> Doc:
        """Return the server."""
        return self._resources.show("server", self._test.server)

    def get_host(self) -> str:
        """Return the server's host."""
        return str(self.show()[_HOST])

    def is_idle(self) -> bool:
        """Return whether the server is known to be active without a task, so that another action can be tried."""
        try:
            server = self.show()
        except KilonovaError:
            return False
        return server["status"] == "ACTIVE" and server[_TASK] is None

    def attach(self) -> str:
        """Attach the volume."""
        request = self._send("POST", "os-volume_attachments", {"volumeAttachment": {"volumeId": self._test.volume}})
        self._wait_for_volume(request, "in-use")
        self.is_attached = True
        self.require_on(host := self.get_host())
        return f"volume {self._test.volume} of type {self._show_volume()['volume_type']} is in use on {host}"

    def detach(self) -> str:
        """Detach the volume."""
        self._wait_for_volume(self._send("DELETE", f"os-volume_attachments/{self._test.volume}"), "available")
        self.is_attached = False
        self.require_on(host := self.get_host())
        return f"on {host}; the volume is available"

    def migrate_live(self, destination: str) -> str:
        """Migrate the server live."""
        details = self._migrate(destination, {"os-migrateLive": {"host": destination, "block_migration": "auto"}})
        self.require_on(destination)
        return details

    def migrate_cold(self, destination: str) -> str:
        """Migrate the server cold, and confirm that unless `resize_confirm_window` has."""
        details = self._migrate(destination, {"migrate": {"host": destination}})
        if self._get_migration_status() == "finished":
            self._send("POST", "action", {"confirmResize": None})
        self._resources.wait_until(lambda: self._get_migration_status() not in ("finished", "confirming"))
        if (status := self._get_migration_status()) != "confirmed":
            raise CheckFailed(f"The migration {details} is {status}, not confirmed.")
        self.require_on(destination)
        return details

    def require_on(self, host: str) -> None:
        """Raise CheckFailed unless the server runs on a host, and has its port and its volume there and only there."""
        if not self._resources.wait_until(lambda: not self._find_mismatch(host), _SETTLE_SECONDS) and (
            mismatch := self._find_mismatch(host)
        ):
            raise CheckFailed(mismatch)

    def _find_mismatch(self, host: str) -> str | None:
        server = self.show()
        if (server["status"], server[_HOST], server[_TASK]) != ("ACTIVE", host, None):
            return f"The server is {server[_TASK] or server['status']} on {server[_HOST]}, not ACTIVE on {host}."
        if server["OS-EXT-STS:power_state"] != states.RUNNING:
            return f"The guest does not run on {host}."
        if (bound := self._resources.show("port", self._test.port)["binding:host_id"]) != host:
            return f"The server is on {host}, but its port is bound to {bound or 'no host'}."
        if self.is_attached:
            volume = self._show_volume()
            hosts = [str(attachment["host_name"]) for attachment in volume["attachments"]]
            if (volume["status"], hosts) != ("in-use", [host]):
                return f"The server is on {host}, but its volume is {volume['status']} on {', '.join(hosts) or 'none'}."
        return None

    def _migrate(self, destination: str, action: Doc) -> str:
        route = f"from {self.get_host()} to {destination}"
        self._earlier_migrations = {row["id"] for row in self._list_migrations()}
        request = self._send("POST", "action", action)

        def has_ended() -> bool:
            return self._get_migration_status() in (*_MOVED, *_NOT_MOVED) and self.show()[_TASK] is None

        if not self._resources.wait_until(has_ended):
            raise self._resources.build_timeout(f"The migration {route} is still {self._get_migration_status()}", LOGS)
        if (status := self._get_migration_status()) in _NOT_MOVED:
            reason = self._resources.wait_until(lambda: self._find_failure(request), _REASON_SECONDS) or ""
            raise CheckFailed(f"The migration {route} has ended with the status {status}. {reason}".strip())
        return f"{route}, {'with' if self.is_attached else 'without'} a volume"

    def _wait_for_volume(self, request: str, wanted: str) -> None:
        self._resources.wait_until(lambda: self._show_volume()["status"] == wanted or self._find_failure(request))
        if (status := self._show_volume()["status"]) != wanted:
            if reason := self._find_failure(request):
                raise CheckFailed(f"The volume is {status}. {reason}")
            raise self._resources.build_timeout(f"The volume is still {status}", LOGS)

    def _send(self, method: str, suffix: str, body: Doc | None = None) -> str:
        """Send a request about the server, and return the request's id."""
        rest, path = self._resources.locate("server", self._test.server)
        rest.expect(response := rest.request(method, f"{path}/{suffix}", json=body, version=_VERSION))
        return response.headers["x-openstack-request-id"]

    def _find_failure(self, request: str) -> str | None:
        """Return why the action of a request has failed; None if it has not."""
        rest, path = self._resources.locate("server", self._test.server)
        response = rest.request("GET", f"{path}/os-instance-actions/{request}", version=_VERSION)
        events = [] if response.status == 404 else rest.expect(response)["instanceAction"].get("events", [])
        failed = (event for event in reversed(events) if event["result"] == "Error")
        return " ".join(dict.fromkeys(event.get("details") or f"{event['event']} failed." for event in failed)) or None

    def _get_migration_status(self) -> str:
        rows = (row for row in self._list_migrations() if row["id"] not in self._earlier_migrations)
        return next((str(row["status"]) for row in rows), "not recorded")

    def _list_migrations(self) -> list[Doc]:
        path = f"/os-migrations?instance_uuid={self._test.server}"
        return list(self._resources.clients["compute"].get(path, version=_VERSION)["migrations"])

    def _show_volume(self) -> Doc:
        return self._resources.show("volume", self._test.volume)
