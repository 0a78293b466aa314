"""Reads from the running cloud of a state directory as its administrator, for `kilonova status`.

It uses only the standard library, because importing keystoneauth and urllib3 takes longer than the rest of the command.
"""

from __future__ import annotations

import http.client
import json
import ssl
from pathlib import Path
from typing import Any, Final
from urllib.parse import urlsplit

from kilonova.cmd.support import api_clients, credentials, state_dir
from kilonova.core import lazy_imports
from kilonova.core.errors import Forbidden

with lazy_imports.postpone():
    from kilonova.clients import rest

_TIMEOUT: Final = 60  # seconds
_HEADERS: Final = {
    "Accept": "application/json",
    "Content-Type": "application/json",
    "X-Kilonova-Page": "1",  # exempt from injected faults, like the web UI
}


class StoredPasswordRefused(Forbidden):
    code = "stored_password_refused"
    message = (
        "The cloud refuses the password of admin that its state directory has. If it was changed, restart the cloud "
        "with `kilonova up --admin-password`."
    )


class AdminSession:
    """A token of the user admin.

    Raises NotRunning, StoredPasswordRefused, AdminRequired and the errors of `clients.rest`.
    """

    def __init__(self, path: Path) -> None:
        self._url = urlsplit(state_dir.require_running(path)["url"])
        self._authority = credentials.read_entry(path).get("cacert") if self._url.scheme == "https" else None
        self._headers = _HEADERS
        admin = {"name": "admin", "domain": {"id": "default"}}
        user = admin | {"password": state_dir.read_admin_password(path)}
        auth = {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": {"project": admin}}
        headers, _ = self._send("identity", "POST", "/v3/auth/tokens?nocatalog", json.dumps({"auth": auth}))
        self._headers = _HEADERS | {"X-Auth-Token": headers.get("x-subject-token", "")}

    def get(self, service: str, path: str) -> Any:
        """Return the document at a path below `/<service>`."""
        _, content = self._send(service, "GET", path)
        try:
            return json.loads(content)
        except ValueError as error:
            raise rest.RemoteUnavailable(service=service, reason="its response is not JSON") from error

    def _send(self, service: str, method: str, path: str, body: str | None = None) -> tuple[dict[str, str], bytes]:
        try:
            connection = self._connect()
            try:
                connection.request(method, f"/{service}{path}", body, self._headers)
                response = connection.getresponse()
                headers, content = {name.lower(): value for name, value in response.getheaders()}, response.read()
            finally:
                connection.close()
        except (OSError, http.client.HTTPException) as error:
            raise rest.RemoteUnavailable(service=service, reason=str(error)) from error
        if response.status == 401 and "X-Auth-Token" not in self._headers:
            raise StoredPasswordRefused
        if response.status == 403:
            raise api_clients.AdminRequired
        if response.status >= 300:
            raise rest.to_exception(service, rest.Response(response.status, headers, content))
        return headers, content

    def _connect(self) -> http.client.HTTPConnection:
        if self._url.scheme != "https":
            return http.client.HTTPConnection(self._url.netloc, timeout=_TIMEOUT)
        context = ssl.create_default_context(cafile=self._authority)
        return http.client.HTTPSConnection(self._url.netloc, timeout=_TIMEOUT, context=context)
