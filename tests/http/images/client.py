"""A client of the image service in this process."""

from __future__ import annotations

import io
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from kilonova.core.context import Context
from tests.support.api_client import ApiClient, Response, open_wsgi

V21 = "application/openstack-images-v2.1-json-patch"
V20 = "application/openstack-images-v2.0-json-patch"
BYTES = "application/octet-stream"


class ChunkedBody(io.RawIOBase):
    """A chunked request body of unknown length. With `breaks`, it ends in a connection reset."""

    def __init__(self, pieces: Iterable[bytes], breaks: bool = False) -> None:
        self.pieces, self.breaks, self.largest, self._rest = iter(pieces), breaks, 0, b""

    def read(self, size: int = -1, /) -> bytes:
        self.largest = max(self.largest, size)
        piece = self._rest or next(self.pieces, b"")
        if not piece and self.breaks:
            raise ConnectionResetError("gone")
        self._rest = piece[size:]
        return piece[:size]


@dataclass(frozen=True)
class ImageClient(ApiClient):
    """An image API client for one project; unauthenticated if the project is None."""

    app: Any
    project: str | None
    roles: tuple[str, ...] = ("member", "reader")

    def request(self, method: str, path: str, body: Any = None, **options: Any) -> Response:
        """Send a request with the options of `open`, and read the whole response."""
        status, headers, chunks = self.open(method, path, body, **options)
        return Response(status, headers, b"".join(chunks))

    def open(
        self, method: str, path: str, body: Any = None, *, kind: str = "application/json", length: int | None = None
    ) -> tuple[int, dict[str, str], Iterable[bytes]]:
        """Send a document, bytes or a file of unknown length. Return the status, the headers and the unread body."""
        environ = {"SCRIPT_NAME": "/image", "CONTENT_TYPE": kind, "HTTP_HOST": "cloud:8774", "SERVER_NAME": "cloud"}
        if isinstance(body, ChunkedBody):
            environ, body = environ | {"wsgi.input": body, "CONTENT_LENGTH": None}, None
        if length is not None:
            environ["CONTENT_LENGTH"] = str(length)
        if self.project:
            environ["kilonova.context"] = Context(
                project_id=self.project, user_id="u", roles=list(self.roles), overwrite=False
            )
        return open_wsgi(self.app, method, path, body, environ)

    def create(self, **values: Any) -> dict[str, Any]:
        """A queued image, ready to be filled."""
        body = {"disk_format": "raw", "container_format": "bare", **values}
        answer = self.request("POST", "/v2/images", body)
        assert answer.status == 201, answer.body
        return answer.body

    def upload(self, image: str, data: Any, *, kind: str = BYTES, length: int | None = None) -> Response:
        return self.request("PUT", f"/v2/images/{image}/file", data, kind=kind, length=length)

    def patch(self, image: str, *operations: dict[str, Any], kind: str = V21) -> Response:
        return self.request("PATCH", f"/v2/images/{image}", list(operations), kind=kind)

    def names(self, query: str = "") -> list[str]:
        """The names that a list with this query has, in its order."""
        return [row["name"] for row in self.get("/v2/images" + query)["images"]]
