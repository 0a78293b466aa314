"""Finds the server that sent a request, by the signed headers of Neutron's proxy or by its address; caches its data."""

from __future__ import annotations

import hashlib
import hmac
import threading
from typing import Any, Final

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import instance_metadata
from kilonova.compute.servers.lookup import ServerNotFound
from kilonova.core import clock
from kilonova.core.errors import Forbidden, Invalid
from kilonova.metadata.server_data import Reading
from kilonova.metadata.settings import MetadataSettings

_MAX_CACHED: Final = 4096  # servers in the cache


class HeaderMissing(Invalid):
    """A header of Neutron's proxy is missing."""

    code, message = "header_missing", "The header {name} is missing from the request."


class SignatureWrong(Forbidden):
    """The server id was not signed with the shared secret."""

    code, message = "signature_wrong", "The signature of the request is not valid."


class Finder:
    """Finds the data of servers and caches them for `settings.cache` seconds, or not at all if that is 0."""

    def __init__(self, api: ApiContext, settings: MetadataSettings) -> None:
        self._api, self._settings = api, settings
        self._lock = threading.Lock()
        self._cache: dict[str, tuple[float, Reading]] = {}

    def find(self, environ: dict[str, Any]) -> Reading:
        """Return the data of the server that sent the request.

        Raises HeaderMissing, SignatureWrong, ServerNotFound and AddressNotFound.
        """
        if not self._settings.proxy:
            address = str(environ.get("REMOTE_ADDR", ""))
            return self._from_cache(address) or self._load(address, instance_metadata.server_at(self._api, address))
        server, project = self._signed_headers(environ)
        found = self._from_cache(server) or self._load(server, server)
        if found.server.project_id != project:
            raise ServerNotFound(server=server)  # the server belongs to another project than the proxy says
        return found

    def forget(self, uuid: str) -> None:
        """Remove a server from the cache."""
        with self._lock:
            self._cache = {key: kept for key, kept in self._cache.items() if kept[1].server.uuid != uuid}

    def _signed_headers(self, environ: dict[str, Any]) -> tuple[str, str]:
        """Return the server and the project in the headers of Neutron's proxy, after a check of the signature."""
        values = []
        for name in ("X-Instance-ID", "X-Tenant-ID", "X-Instance-ID-Signature"):
            value = environ.get("HTTP_" + name.upper().replace("-", "_"))
            if not value:
                raise HeaderMissing(name=name)
            values.append(str(value))
        server, project, signature = values
        expected = sign(self._settings.secret, server)
        if not hmac.compare_digest(expected.encode(), signature.encode("utf-8", "replace")):
            raise SignatureWrong
        return server, project

    def _from_cache(self, key: str) -> Reading | None:
        kept = self._cache.get(key)
        return kept[1] if kept is not None and kept[0] > clock.monotonic() else None

    def _load(self, key: str, uuid: str) -> Reading:
        found = Reading(self._api, self._settings, instance_metadata.by_id(self._api, uuid))
        if self._settings.cache > 0:
            now = clock.monotonic()
            with self._lock:
                if len(self._cache) >= _MAX_CACHED:
                    self._cache = {name: kept for name, kept in self._cache.items() if kept[0] > now}
                if len(self._cache) < _MAX_CACHED:
                    self._cache[key] = (now + self._settings.cache, found)
        return found


def sign(secret: str, server: str) -> str:
    """Return the signature of a server id: HMAC-SHA256 in hexadecimal digits."""
    return hmac.new(secret.encode(), server.encode("utf-8", "replace"), hashlib.sha256).hexdigest()
