"""The API client of the tests. A subclass for each service adds its path prefix, headers and resource shortcuts."""

import io
from abc import ABC, abstractmethod
from dataclasses import dataclass
from functools import cached_property

from requests.structures import CaseInsensitiveDict

from kilonova.core import json


@dataclass
class Response:
    """An HTTP response. Names of headers are case-insensitive."""

    status: int
    headers: CaseInsensitiveDict
    data: bytes

    def __post_init__(self):
        self.headers = CaseInsensitiveDict(self.headers)

    @cached_property
    def body(self):
        """The JSON document, or the text of a response of another type. None if the response is empty."""
        if self.data and "json" in self.headers.get("content-type", ""):
            return json.loads(self.data)
        return self.data.decode(errors="replace") or None


class ApiClient(ABC):
    """Requests as one account. Subclasses implement `request` with `send` or `call_wsgi`."""

    @abstractmethod
    def request(self, method, path, body=None, **options):
        """Send a request, and return its Response whatever the status is."""

    def call(self, method, path, body=None, **options):
        """Send a request, and return the status and the body of its response."""
        response = self.request(method, path, body, **options)
        return response.status, response.body

    def status(self, method, path, body=None, **options):
        """Send a request, and return the status of its response."""
        return self.request(method, path, body, **options).status

    def ok(self, method, path, body=None, *, status=None, **options):
        """Send a request that must succeed, with exactly `status` if that is given. Return the response's body."""
        actual, document = self.call(method, path, body, **options)
        assert actual == status if status else actual < 300, (method, path, actual, document)
        return document

    def get(self, path, *, status=200, **options):
        """Send a GET that must succeed, and return the response's body."""
        return self.ok("GET", path, status=status, **options)


def send(transport, method, url, body, headers):
    """Send a JSON document, or no body, through one of Kilonova's transports."""
    if body is None:
        return Response(*transport.send(method, url, headers, None))
    return Response(*transport.send(method, url, {"Content-Type": "application/json"} | headers, json.dumps(body)))


def open_wsgi(app, method, path, body, environ):
    """Call a WSGI application, and return the status, the headers and the unread body.

    body: a JSON document, bytes, or None. environ: replaces entries of the WSGI environment; None removes one.
    """
    data = b"" if body is None else body if isinstance(body, bytes) else json.dumps(body)
    path, _, query = path.partition("?")
    defaults = {
        "REQUEST_METHOD": method,
        "PATH_INFO": path,
        "QUERY_STRING": query,
        "CONTENT_LENGTH": str(len(data)),
        "CONTENT_TYPE": "application/json",
        "wsgi.input": io.BytesIO(data),
        "wsgi.url_scheme": "http",
    }
    started = []
    entries = {key: value for key, value in (defaults | environ).items() if value is not None}
    chunks = app(entries, lambda *arguments: started.extend(arguments))
    return int(started[0][:3]), dict(started[1]), chunks


def call_wsgi(app, method, path, body, environ):
    """Call a WSGI application as `open_wsgi` does, and return its Response."""
    status, headers, chunks = open_wsgi(app, method, path, body, environ)
    return Response(status, headers, b"".join(chunks))
