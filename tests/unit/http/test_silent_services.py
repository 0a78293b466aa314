"""HTTP clients give up a service that is silent, and replace their connections to it."""

import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from unittest.mock import Mock

import pytest
from keystoneauth1.exceptions import ConnectTimeout

from kilonova.clients.auth import ServiceTokens
from kilonova.clients.rest import RemoteUnavailable, TransportError
from kilonova.conf.load import load
from kilonova.http import auth
from kilonova.http.transport import SocketTransport
from tests.support.relay import Relay
from tests.support.waiting import wait_until
from tests.unit.http.fake_keystone import CREDENTIALS

pytestmark = pytest.mark.integration


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        """Respond with two bytes; at /stalled, with only the first part of a longer body."""
        body = b"x" * (1 << 16) if self.path == "/stalled" else b"ok"
        self.send_response(200)
        self.send_header("Content-Length", str(len(body) + (self.path == "/stalled")))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


@pytest.fixture
def relay():
    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server, Relay(*server.server_address) as made:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        made.url = f"http://127.0.0.1:{made.port}"
        yield made
        server.shutdown()


def test_one_timeout_replaces_all_idle_connections_to_a_service(relay):
    transport = SocketTransport(timeout=1, connect_timeout=60)
    bodies = [transport.open("GET", relay.url, {}, None)[2] for _ in range(4)]
    assert ([b"".join(body) for body in bodies], relay.accepted) == ([b"ok"] * 4, 4)
    relay.abandon()
    assert transport.send("GET", relay.url, {}, None)[2] == b"ok"


def test_a_download_that_stalls_fails(relay):
    with pytest.raises(TransportError, match="timed out"):
        list(SocketTransport(timeout=0.3, connect_timeout=60).open("GET", f"{relay.url}/stalled", {}, None)[2])


def test_the_connection_of_an_unfinished_download_is_not_used_again(relay):
    transport = SocketTransport()
    chunks = transport.open("GET", f"{relay.url}/stalled", {}, None)[2]
    next(chunks)
    chunks.close()
    assert [each.sock for each in transport._get_pool(relay.url).pool.queue if each] == [None]


def test_the_kernel_watches_connections_to_services(relay):
    transport = SocketTransport()
    transport.send("GET", relay.url, {}, None)
    connection = transport._get_pool(relay.url).pool.get().sock
    assert connection.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
    assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
    assert connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT) == 20_000
    connection.close()


def test_a_token_that_a_silent_keystone_does_not_validate_gets_503(relay, monkeypatch):
    monkeypatch.setattr(auth, "VALIDATION_TIMEOUT", 0.1)
    relay.freeze()
    options = CREDENTIALS | {"auth_url": f"{relay.url}/v3", "http_request_max_retries": 0}
    environ = {"REQUEST_METHOD": "GET", "PATH_INFO": "/", "HTTP_HOST": "h", "wsgi.url_scheme": "http"}
    response = auth.Auth(load(warn=False), None, options).authenticate(environ | {"HTTP_X_AUTH_TOKEN": "token"})
    assert (response.status[:3], "Retry-After" in dict(response.headers), relay.accepted > 0) == ("503", True, True)


def test_threads_that_wait_for_a_service_token_share_one_timeout():
    plugin, waiting, lock = Mock(), [], threading.Lock()
    tokens = ServiceTokens(plugin, None)

    class Lock:
        def __enter__(self):
            waiting.append(1)
            lock.acquire()

        def __exit__(self, *_):
            lock.release()

    def time_out(_session):
        wait_until(lambda: len(waiting) >= 5)
        raise ConnectTimeout

    tokens._lock, plugin.get_access.side_effect = Lock(), time_out
    with ThreadPoolExecutor(5) as pool:
        errors = [future.exception() for future in [pool.submit(tokens.headers) for _ in range(5)]]
    assert ({type(error) for error in errors}, plugin.get_access.call_count) == ({RemoteUnavailable}, 1)
    with pytest.raises(RemoteUnavailable):
        tokens.headers()
    assert plugin.get_access.call_count == 2
