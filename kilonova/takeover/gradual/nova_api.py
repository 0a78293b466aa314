"""The client of Nova's private APIs: for users' requests, and for the service user's own."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any, Final

from kilonova.clients.rest import Doc, RestClient, TokenSource, Transport, TransportError
from kilonova.core.errors import Unavailable
from kilonova.http.transport import RawResponse

LOG = logging.getLogger(__name__)

FORWARDED: Final = "X-Kilonova-Forwarded"
"""The header by which a front recognizes its own requests, if a URL of Nova leads back to it."""
PROBE: Final = "X-Kilonova-Probe"
"""The header of a request to which only a front responds with 204."""


class NovaUnavailable(Unavailable):
    """Nova's API or databases do not respond. The text has no address, because those are private."""

    code, message = (
        "nova_unavailable",
        "The service that runs this part of the cloud does not respond. Try again later.",
    )
    is_outage = True
    may_have_arrived = False


class NovaApi:
    """Nova's Compute API. url: without the API's version."""

    def __init__(self, url: str, transport: Transport, tokens: TokenSource) -> None:
        self.url, self._transport = url, transport
        self._client = RestClient("Nova", f"{url}/v2.1", transport, tokens, microversion="compute")

    def forward(self, method: str, url: str, headers: Mapping[str, str], body: bytes | None) -> RawResponse:
        """Send a request to any URL of Nova. Raises NovaUnavailable.

        The connection is not used again: a change cannot be repeated if Nova closes an idle one at the wrong moment.
        """
        try:
            return self._transport.send(method, url, {**headers, FORWARDED: "true", "Connection": "close"}, body)
        except TransportError as error:
            from urllib3.exceptions import ConnectTimeoutError  # also for a refused connection

            LOG.warning("Nova's API does not respond: %s", error)
            failure = NovaUnavailable()
            failure.may_have_arrived = not isinstance(getattr(error.__cause__, "reason", None), ConnectTimeoutError)
            raise failure from error

    def call(self, method: str, path: str, body: Any = None) -> Doc:
        """Send a request as the service user, and return its response. Raises the errors of `RestClient.call`."""
        headers = {FORWARDED: "true", "Connection": "close"}
        return self._client.call(method, path, json=body, version="2.93", headers=headers) or {}

    def set_status(self, service: str, *, disabled: bool, reason: str | None) -> None:
        """Disable or enable a compute service, given by its UUID."""
        body = {"status": "disabled" if disabled else "enabled"} | (
            {"disabled_reason": reason} if disabled and reason else {}
        )
        self.call("PUT", f"/os-services/{service}", body)
