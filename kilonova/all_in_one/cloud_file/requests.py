"""Requests to a cloud's own APIs on behalf of the entries of its cloud file."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from kilonova.conf.cloud_file import CloudFile, CloudFileInvalid
from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid, KilonovaError, Unavailable
from kilonova.core.yaml_structs import Located
from kilonova.http.transport import WsgiTransport

_MICROVERSIONS = "compute 2.92, volume 3.0"  # extra specs are validated, and names of key pairs can have @ and .
COMPUTE, IDENTITY, IMAGE, VOLUME = "/compute/v2.1", "/identity/v3", "/image/v2", "/volume/v3"


class RequestRefused(Invalid):
    code = "request_refused"


@contextmanager
def blame(file: CloudFile, where: Located, key: str = "") -> Iterator[None]:
    """Report a service's refusal as a mistake in an entry of the file, or in one of its values."""
    try:
        yield
    except (CloudFileInvalid, Unavailable):
        raise
    except KilonovaError as error:
        named = [name for name in where.lines if name and f"attribute {name}" in error.text.replace("'", "")]
        raise file.fail(where, error.text, key or next(iter(named), "")) from error


@dataclass(frozen=True)
class Api:
    """An administrator's client of all services of one cloud. It needs no socket, and is exempt from faults."""

    transport: WsgiTransport
    base_url: str
    tokens: Any

    def call(self, method: str, path: str, body: Any = None, content_type: str = "application/json") -> Any:
        """Send a request, whose body is a document or bytes, and return the response's. Raises RequestRefused."""
        headers = {"Content-Type": content_type, "OpenStack-API-Version": _MICROVERSIONS, "X-Kilonova-Page": "1"}
        data = body if body is None or isinstance(body, bytes) else json.dumps(body)
        status, _, response = self.transport.send(method, self.base_url + path, headers | self.tokens.headers(), data)
        document = json.loads(response) if response else None
        if status >= 300:
            raise RequestRefused(_find_message(document) or f"{method} {path} has failed with the status {status}")
        return document

    def list(self, path: str, key: str) -> list[Any]:
        """Return the items of all pages of a list. path: has a query."""
        items = list((page := self.call("GET", path))[key])
        while page.get("next") or any(link["rel"] == "next" for link in page.get(f"{key}_links", ())):
            page = self.call("GET", f"{path}&marker={items[-1]['id']}")
            items += page[key]
        return items


def _find_message(document: Any) -> str | None:
    """Return the message in an error response of any of the services."""
    if not isinstance(document, dict):
        return None
    found = document.get("message") or document.get("faultstring")
    return found or next(filter(None, map(_find_message, document.values())), None)
