"""A `Transport` as an adapter for the requests library. Only keystoneauth and keystonemiddleware need it.

Import this module late, because it imports requests.
"""

from __future__ import annotations

import io
from collections.abc import Mapping
from typing import Any

import requests
from requests.adapters import BaseAdapter
from requests.structures import CaseInsensitiveDict

from kilonova.clients.rest import Transport, TransportError


class TransportAdapter(BaseAdapter):
    """A requests adapter that sends through a Transport, and raises ConnectionError if there is no response."""

    def __init__(self, transport: Transport) -> None:
        super().__init__()
        self._transport = transport

    def send(
        self,
        request: requests.PreparedRequest,
        stream: bool = False,
        timeout: Any = None,
        verify: bool | str = True,
        cert: Any = None,
        proxies: Mapping[str, str] | None = None,
    ) -> requests.Response:
        body = request.body.encode() if isinstance(request.body, str) else request.body
        headers = {str(name): _to_text(value) for name, value in request.headers.items()}
        try:
            status, response_headers, content = self._transport.send(
                str(request.method), str(request.url), headers, body
            )
        except TransportError as error:
            raise requests.ConnectionError(str(error), request=request) from error
        response = requests.Response()
        response.status_code = status
        response.headers = CaseInsensitiveDict(response_headers)
        response.url = str(request.url)
        response.request = request
        response.raw = io.BytesIO(content)
        response.encoding = "utf-8"
        return response

    def close(self) -> None:
        """Do nothing: the owner of the transport closes it."""


def _to_text(value: Any) -> str:
    return value.decode("latin-1") if isinstance(value, bytes) else str(value)


def create_session(transport: Transport) -> requests.Session:
    """Return a requests session that sends everything through the transport and ignores proxies in the environment."""
    http_session = requests.Session()
    http_session.trust_env = False
    for prefix in ("http://", "https://"):
        http_session.mount(prefix, TransportAdapter(transport))
    return http_session


def disable_rate_limit(session: Any) -> Any:
    """Disable the rate limiting of a keystoneauth session, and return the session.

    Even without a limit, keystoneauth compares the wall clock with the time of the last request. When the clock is set
    back, each request would sleep until that time comes again.
    """
    request = session.request

    def request_unlimited(url: str, method: str, **options: Any) -> Any:
        return request(url, method, **(options | {"rate_semaphore": None}))

    session.request = request_unlimited
    return session
