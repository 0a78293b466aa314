"""A test client for a cloud's lab API: fault injection, snapshots, reset and extra clouds."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from copy import deepcopy
from dataclasses import dataclass, field
from http.client import InvalidURL
from typing import TYPE_CHECKING, Any, Final
from urllib.error import HTTPError
from urllib.parse import urlsplit
from urllib.request import ProxyHandler, Request, build_opener

from kilonova.cmd.cloud import env
from kilonova.cmd.support import client_files
from kilonova.core import clock, text_files
from kilonova.core.escaping import to_url_segment

if TYPE_CHECKING:
    from openstack.connection import Connection

_TIMEOUT: Final = 120.0  # seconds
_TOKEN_SECONDS: Final = 1800.0  # half of the life of a token
_UNRECORDED_HEADERS: Final = {"X-Kilonova-Page": "1"}  # keeps the login out of faults and recordings
_WITHOUT_PROXY: Final = build_opener(ProxyHandler({}))


class LabError(RuntimeError):
    """The cloud rejected a request, or could not start."""


@dataclass
class Lab:
    """A client for a running Kilonova cloud and its lab API.

    credentials: a clouds.yaml entry for each of the users demo, alt_demo, admin and system_admin.
    """

    url: str
    credentials: Mapping[str, dict[str, Any]] = field(repr=False)
    _token: str = field(default="", init=False, repr=False)
    _token_until: float = field(default=float("-inf"), init=False, repr=False)

    def connect(self, user: str = "demo", **options: Any) -> Connection:
        """Return a new openstacksdk connection. It ignores clouds.yaml, the OS_* variables and proxies."""
        try:
            import openstack
        except ModuleNotFoundError as error:
            raise LabError("A connection needs openstacksdk: pip install openstacksdk") from error
        entry = self._get_credentials(user) | options
        connection = openstack.connect(load_yaml_config=False, load_envvars=False, **entry)
        connection.session.session.trust_env = False
        return connection

    def environ(self, user: str = "demo") -> dict[str, str]:
        """Return a copy of `os.environ` whose OS_* variables point only at this cloud, for programs like Terraform."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("OS_")}
        direct = env.build_no_proxy(str(urlsplit(self.url).hostname), inherited)
        # Clients prefer OS_CLOUD to the rest. An empty value also protects a caller who merges this into os.environ.
        return inherited | direct | client_files.to_environment(self._get_credentials(user)) | {"OS_CLOUD": ""}

    def add_fault(self, kind: str, **parameters: Any) -> int:
        """Inject a fault, with the parameters of `kilonova fault add`, and return its id."""
        return int(self.call("POST", "/faults", {"fault": {"kind": kind, **parameters}})["fault"]["id"])

    def remove_fault(self, fault: int) -> None:
        """Remove an injected fault by its id."""
        self.call("DELETE", f"/faults/{to_url_segment(fault)}")

    def reset(self) -> None:
        """Reset the cloud to the state of its first start."""
        self.call("POST", "/reset")

    def save(self, name: str) -> None:
        """Save the cloud's whole state as a snapshot, replacing any snapshot with this name."""
        self.call("POST", "/snapshots", {"snapshot": {"name": name, "replace": True}})

    def restore(self, name: str) -> None:
        """Restore the cloud's state from a snapshot."""
        self.call("POST", f"/snapshots/{to_url_segment(name)}/restore")

    @contextmanager
    def new_cloud(self, **options: Any) -> Iterator[Lab]:
        """Create an extra test cloud in the process that runs this cloud, and delete it at the end of the block.

        options: `hosts`, `seed`, and `cloud_file`, which is a path. Raises LabError for a mistake in that file.
        """
        for name in options.keys() - {"hosts", "seed", "cloud_file"}:
            raise LabError(f"A cloud has no option {name!r}. Its options are hosts, seed and cloud_file.")
        if (path := options.pop("cloud_file", None)) is not None:
            if not isinstance(path, str | os.PathLike) or "\0" in str(path):
                raise LabError(f"cloud_file must be a path, not {path!r}.")
            try:
                options["cloud_file"] = {"name": str(path), "text": text_files.read_text(os.fspath(path))}
            except text_files.FileInvalid as error:
                raise LabError(str(error)) from None
        cloud = self.call("POST", "/clouds", {"cloud": options})["cloud"]
        try:
            yield Lab(cloud["url"], cloud["credentials"])
        finally:
            self.call("DELETE", f"/clouds/{cloud['id']}")

    def call(self, method: str, path: str, body: Any = None) -> Any:
        """Call the lab API (`/lab`) as administrator and return the response body.

        Raises LabError on an error status.
        """
        return _send(method, f"{self.url}/lab{path}", body, self._get_token_header())[1]

    def inspect(self, path: str) -> Any:
        """Send a GET for any path of the cloud as administrator, exempt from faults, and return the response body.

        Raises LabError on an error status.
        """
        return _send("GET", self.url + path, None, self._get_token_header() | _UNRECORDED_HEADERS)[1]

    def _get_token_header(self) -> dict[str, str]:
        if clock.monotonic() >= self._token_until:
            self._token, self._token_until = self._log_in(), clock.monotonic() + _TOKEN_SECONDS
        return {"X-Auth-Token": self._token}

    def _get_credentials(self, user: str) -> dict[str, Any]:
        if user not in self.credentials:
            raise LabError(f"There are no credentials for {user!r}. Choose one of: {', '.join(self.credentials)}.")
        return deepcopy(self.credentials[user])

    def _log_in(self) -> str:
        auth = self.credentials["admin"]["auth"]
        user = {"name": auth["username"], "password": auth["password"], "domain": {"id": auth["user_domain_id"]}}
        project = {"name": auth["project_name"], "domain": {"id": auth["project_domain_id"]}}
        login = {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": {"project": project}}
        headers, _ = _send("POST", f"{auth['auth_url']}/v3/auth/tokens?nocatalog", {"auth": login}, _UNRECORDED_HEADERS)
        return str(headers["X-Subject-Token"])


def _send(method: str, url: str, body: Any, headers: dict[str, str]) -> tuple[Any, Any]:
    """Send a JSON request; return the response's headers and parsed body. Raises LabError."""
    try:
        data = None if body is None else json.dumps(body).encode()
    except (TypeError, ValueError) as error:
        raise LabError(f"The arguments of {method} {url} cannot be sent as JSON: {error}") from None
    request = Request(url, data, headers | {"Content-Type": "application/json"}, method=method)
    try:
        with _WITHOUT_PROXY.open(request, timeout=_TIMEOUT) as response:
            received, content = response.headers, response.read()
    except HTTPError as error:
        with error:
            raise LabError(f"{method} {url} has failed with status {error.code}: {error.read().decode()}") from None
    except (InvalidURL, UnicodeEncodeError):
        raise LabError(f"{url!r} is not a valid URL. A path begins with a slash, and is percent-encoded.") from None
    try:
        return received, json.loads(content or "null")
    except ValueError:
        raise LabError(f"The response to {method} {url} is not JSON.") from None
