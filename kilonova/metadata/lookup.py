"""Identification of the server that sent a metadata request, and a cache of its data.

The server is identified by the signed headers of Neutron's proxy, or by its address.
"""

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
from kilonova.metadata.server_data import ServerMetadata
from kilonova.metadata.settings import MetadataSettings

_MAX_CACHED: Final = 4096  # servers in the cache


class HeaderMissing(Invalid):
    """A header of Neutron's proxy is missing."""

    code, message = "header_missing", "The header {name} is missing from the request."


class SignatureInvalid(Forbidden):
    """The server id was not signed with the shared secret."""

    code, message = "signature_wrong", "The signature of the request is not valid."


class MetadataLookup:
    """The lookup of a requesting server's metadata, cached for `settings.cache` seconds (0 disables the cache)."""

    def __init__(self, api: ApiContext, settings: MetadataSettings) -> None:
        self._api, self._settings = api, settings
        self._lock = threading.Lock()
        self._cache: dict[str, tuple[float, ServerMetadata]] = {}

    def find(self, environ: dict[str, Any]) -> ServerMetadata:
        """Return the data of the server that sent the request.

        Raises HeaderMissing, SignatureInvalid, ServerNotFound and AddressNotFound.
        """
        if not self._settings.proxy:
            address = str(environ.get("REMOTE_ADDR", ""))
            return self._get_cached(address) or self._load(
                address, instance_metadata.find_server_by_address(self._api, address)
            )
        server, project = self._verify_headers(environ)
        source = self._get_cached(server) or self._load(server, server)
        if source.server.project_id != project:
            raise ServerNotFound(server=server)  # the server belongs to another project than the proxy says
        return source

    def evict(self, uuid: str) -> None:
        """Remove a server from the cache."""
        with self._lock:
            self._cache = {key: entry for key, entry in self._cache.items() if entry[1].server.uuid != uuid}

    def _verify_headers(self, environ: dict[str, Any]) -> tuple[str, str]:
        """Verify the signature of Neutron's proxy headers, and return their server id and project id."""
        values = []
        for name in ("X-Instance-ID", "X-Tenant-ID", "X-Instance-ID-Signature"):
            value = environ.get("HTTP_" + name.upper().replace("-", "_"))
            if not value:
                raise HeaderMissing(name=name)
            values.append(str(value))
        server, project, signature = values
        expected = sign(self._settings.secret, server)
        if not hmac.compare_digest(expected.encode(), signature.encode("utf-8", "replace")):
            raise SignatureInvalid
        return server, project

    def _get_cached(self, key: str) -> ServerMetadata | None:
        entry = self._cache.get(key)
        return entry[1] if entry is not None and entry[0] > clock.monotonic() else None

    def _load(self, key: str, uuid: str) -> ServerMetadata:
        source = ServerMetadata(self._api, self._settings, instance_metadata.load(self._api, uuid))
        if self._settings.cache > 0:
            now = clock.monotonic()
            with self._lock:
                if len(self._cache) >= _MAX_CACHED:
                    self._cache = {name: entry for name, entry in self._cache.items() if entry[0] > now}
                if len(self._cache) < _MAX_CACHED:
                    self._cache[key] = (now + self._settings.cache, source)
        return source


def sign(secret: str, server: str) -> str:
    """Return the signature of a server id: HMAC-SHA256 in hexadecimal digits."""
    return hmac.new(secret.encode(), server.encode("utf-8", "replace"), hashlib.sha256).hexdigest()
