"""A fake in-memory Cyborg with device profiles, and ARQs whose binding completes when `resolve` is called.

tests/contract/clients/test_accelerators.py compares it with Cyborg's API v2. One ARQ is created for each device of a
profile's groups. One PATCH binds the ARQs of a server one after the other, and may return before they are bound; a
server that has ARQs gets no more. Binding, and deleting bound ARQs, need a service token.

A request without keystonemiddleware's headers counts as an administrator's.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Any
from unittest import mock
from urllib.parse import parse_qs

from kilonova.clients.network import HttpNetwork
from kilonova.core import ids, json

Doc = dict[str, Any]
_BOUND_FIELDS = {"/hostname", "/device_rp_uuid", "/instance_uuid", "/project_id"}
_DEVICE = "5f0c2b1e-7d3a-4c59-8e64-1a9b0d7c3f21"
ADDRESS = {"domain": "0000", "bus": "3b", "device": "00", "function": "1"}


@dataclass
class Cyborg:
    """The service as a WSGI callable. refuses: device providers whose binding fails.

    instant: bindings complete within the PATCH, as for all devices that Cyborg need not program.
    attach_handles: how many ARQs can be bound to one provider in that way.
    """

    profiles: list[Doc] = field(default_factory=list)
    arqs: dict[str, Doc] = field(default_factory=dict)
    refuses: set[str] = field(default_factory=set)
    instant: bool = False
    attach_handles: int = 16
    handle_type: str = "PCI"

    def __call__(self, environ: Doc, start_response: Callable[..., Any]) -> Iterable[bytes]:
        raw = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
        asked = {key: values[0] for key, values in parse_qs(environ.get("QUERY_STRING", "")).items()}
        status, document = self._answer(environ, asked, json.loads(raw) if raw else None)
        content = b"" if document is None else json.dumps(document)
        head = [("Content-Type", "application/json"), ("Content-Length", str(len(content)))]
        start_response(f"{status} {HTTPStatus(status).phrase}", head)
        return [content]

    def _answer(self, environ: Doc, asked: dict[str, str], body: Any) -> tuple[int, Doc | None]:
        method, path = environ["REQUEST_METHOD"], environ["PATH_INFO"]
        if path == "/v2/device_profiles":
            return self._answer_for_profiles(method, asked, body)
        if path == "/v2/deployables":
            return 200, {"deployables": [{"rp_uuid": _DEVICE}]}
        assert path == "/v2/accelerator_requests"
        project, admin = environ.get("HTTP_X_PROJECT_ID"), "admin" in environ.get("HTTP_X_ROLES", "admin").split(",")
        if method == "POST":
            return self._create(body["device_profile_name"], project)
        if method == "GET":
            visible = [arq for arq in self.arqs.values() if admin or arq["project_id"] == project]
            return 200, {"arqs": [arq for arq in visible if _of(arq, asked.get("instance"))]}
        if "arqs" in asked and asked["arqs"] not in self.arqs:
            return _fault(404, "no such ARQ")
        unbound = "arqs" in asked and not self.arqs[asked["arqs"]]["instance_uuid"]
        if not (unbound or "HTTP_X_SERVICE_TOKEN" in environ):
            return _fault(403, "This operation requires a service token.")
        if method == "PATCH":
            return self._bind(body, environ.get("HTTP_OPENSTACK_API_VERSION"))
        key, value = ("uuid", asked["arqs"]) if "arqs" in asked else ("instance_uuid", asked["instance"])
        self.arqs = {uuid: arq for uuid, arq in self.arqs.items() if arq[key] != value}
        return 204, None

    def _answer_for_profiles(self, method: str, asked: dict[str, str], body: Any) -> tuple[int, Doc | None]:
        if method == "POST":
            self.profiles = self.profiles + body
            return 201, body[0]
        if method == "DELETE":
            self.profiles = [row for row in self.profiles if row["name"] != asked["value"]]
            return 204, None
        names = asked["name"].split(",") if "name" in asked else None
        return 200, {"device_profiles": [row for row in self.profiles if names is None or row["name"] in names]}

    def _create(self, profile: str, project: str | None) -> tuple[int, Doc]:
        groups = [group for row in self.profiles if row["name"] == profile for group in row["groups"]]
        if not groups:
            return _fault(404, "no such profile")
        made = [
            {
                "uuid": ids.new_uuid(),
                "state": "Initial",
                "device_profile_name": profile,
                "device_profile_group_id": number,
                "hostname": None,
                "device_rp_uuid": None,
                "instance_uuid": None,
                "project_id": project,
                "attach_handle_type": "",
                "attach_handle_info": {},
            }
            for number, group in enumerate(groups)
            for key, amount in group.items()
            if key.startswith("resources:")
            for _ in range(int(amount))
        ]
        self.arqs |= {str(arq["uuid"]): arq for arq in made}
        return 201, {"arqs": made}

    def _bind(self, body: Doc, version: str | None) -> tuple[int, Doc | None]:
        patches = {uuid: {entry["path"]: entry["value"] for entry in patch} for uuid, patch in body.items()}
        for values in patches.values():
            if version != "accelerator 2.1" or set(values) != _BOUND_FIELDS:
                return _fault(400, f"fields {sorted(values)} at {version}")
            if any(_of(arq, values["/instance_uuid"]) for arq in self.arqs.values()):
                return _fault(400, "Couldn't apply patch. Reason: The instance already has accelerator requests.")
        for uuid, values in patches.items():
            if uuid not in self.arqs:
                return _fault(404, "no such ARQ")
            self.arqs[uuid] |= {path[1:]: value for path, value in values.items()} | {"state": "BindStarted"}
            if self.instant:
                used = sum(arq["device_rp_uuid"] == values["/device_rp_uuid"] for arq in self.arqs.values())
                if used > self.attach_handles:
                    self.arqs[uuid]["state"] = "BindFailed"
                    return _fault(404, "AttachHandle not found Matching deployable_id 1\nTraceback (most recent call")
                self.resolve()
        return 202, None

    @property
    def binding(self) -> list[Doc]:
        """The ARQs whose binding has started but not finished."""
        return [arq for arq in self.arqs.values() if arq["state"] == "BindStarted"]

    def resolve(self) -> list[Doc]:
        """Complete or fail every pending binding and return the resulting external events."""
        events = []
        for arq in self.binding:
            failed = arq["device_rp_uuid"] in self.refuses
            handle = {} if failed else {"attach_handle_type": self.handle_type, "attach_handle_info": ADDRESS}
            arq |= {"state": "BindFailed" if failed else "Bound"} | handle
            events.append(
                {
                    "name": "accelerator-request-bound",
                    "server_uuid": arq["instance_uuid"],
                    "tag": arq["uuid"],
                    "status": "failed" if failed else "completed",
                }
            )
        return events

    def used_by(self, server: str) -> set[tuple[str, str, str, int]]:
        """Return the (server, provider, resource class, amount) tuples that a server's ARQs use."""
        found: dict[tuple[str, str], int] = {}
        for arq in self.arqs.values():
            if arq["instance_uuid"] == server:
                (profile,) = (row for row in self.profiles if row["name"] == arq["device_profile_name"])
                for key in profile["groups"][arq["device_profile_group_id"]]:
                    if key.startswith("resources:"):
                        place = (arq["device_rp_uuid"], key.removeprefix("resources:"))
                        found[place] = found.get(place, 0) + 1
        return {(server, provider, kind, amount) for (provider, kind), amount in found.items()}


def ports_with_profiles(profiles: dict[str, str]) -> Any:
    """Return a context manager in which ports show a `device_profile`, which the embedded network service lacks."""
    show = HttpNetwork.show_port
    return mock.patch.object(
        HttpNetwork, "show_port", lambda network, port: show(network, port) | {"device_profile": profiles.get(port)}
    )


def _of(arq: Doc, server: str | None) -> bool:
    return server is None or arq["instance_uuid"] == server


def _fault(status: int, words: str) -> tuple[int, Doc]:
    return status, {"error_message": json.dumps({"faultcode": "Client", "faultstring": words}).decode()}
