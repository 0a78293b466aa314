"""Lets commands and client libraries reach a WSGI application by its port, without a socket."""

import io
import itertools
from contextlib import contextmanager
from http.client import HTTPConnection
from types import SimpleNamespace
from unittest import mock
from urllib.request import HTTPHandler
from urllib.response import addinfourl

from urllib3 import HTTPConnectionPool, HTTPResponse

from kilonova.http.transport import WsgiTransport
from tests.ports import free_port
from tests.support.waiting import is_stepping
from tests.unit.http.raw_http import listening

_PORTS = itertools.count(20000)


def choose_port():
    """Return an unused port: a real one in a test with threads."""
    return next(_PORTS) if is_stepping() else free_port()


@contextmanager
def serve_app(app, settings=None, **options):
    """Serve a WSGI application during the block, and provide its port: a real one in a test with threads."""
    with serve(WsgiTransport(app), choose_port()) if is_stepping() else listening(app, settings, **options) as port:
        yield port


@contextmanager
def serve(transport, port):
    """Pass the requests that urllib3, urllib and http.client send to a port to this transport, during the block."""
    other_urlopen, other_http_open = HTTPConnectionPool.urlopen, HTTPHandler.http_open
    other_request = HTTPConnection.request

    def urlopen(pool, method, url, body=None, headers=None, **options):
        if pool.port != port:
            return other_urlopen(pool, method, url, body, headers, **options)
        body = body.encode() if isinstance(body, str) else body
        status, fields, data = transport.send(method, f"http://{pool.host}:{port}{url}", dict(headers or {}), body)
        preload = options.get("preload_content", True)
        return HTTPResponse(io.BytesIO(data), fields, status, preload_content=preload, request_method=method)

    def http_open(handler, request):
        if not request.host.endswith(f":{port}"):
            return other_http_open(handler, request)
        status, fields, data = transport.send(request.get_method(), request.full_url, request.headers, request.data)
        response = addinfourl(io.BytesIO(data), fields, request.full_url, status)
        response.msg = ""
        return response

    def request(connection, method, url, body=None, headers=None, **options):
        if connection.port != port:
            return other_request(connection, method, url, body, headers or {}, **options)
        status, fields, data = transport.send(
            method, f"http://{connection.host}:{port}{url}", dict(headers or {}), body.encode() if body else None
        )
        connection.getresponse = lambda: SimpleNamespace(status=status, getheaders=fields.items, read=lambda: data)
        return None

    with (
        mock.patch.object(HTTPConnection, "request", request),
        mock.patch.object(HTTPConnectionPool, "urlopen", urlopen),
        mock.patch.object(HTTPHandler, "http_open", http_open),
    ):
        yield port
