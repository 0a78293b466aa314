"""Client for a running cloud's lab API, which provides reset, snapshots and fault injection for tests.

It uses the credentials that `api_clients` finds.
"""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support import api_clients
from kilonova.core.errors import Conflict, Invalid, NotFound, Unavailable

if TYPE_CHECKING:
    from kilonova.clients.rest import RestClient


class LabNotFound(NotFound):
    code = "no_laboratory"
    message = "This cloud has no lab API. Only `kilonova up` has one: on a loopback address, or with --lab."


def call(arguments: argparse.Namespace, method: str, path: str, body: Mapping[str, Any] | None = None) -> Any:
    """Call the lab API of the cloud that the command line selects, and return the response body.

    Raises LabNotFound, AdminRequired or an error of `clients.rest`.
    """
    api = api_clients.create_sibling_client(arguments, "lab")
    try:
        return api_clients.call(api, method, path, body)
    except Unavailable as error:
        if str(error.details.get("reason")).startswith("HTTP 300"):  # a Compute API lists its versions for other paths
            raise LabNotFound from None
        raise
    except (Invalid, NotFound, Conflict) as error:
        if isinstance(error, NotFound):
            _require_lab(api)
        if error.details.get("service") != api.service:
            raise
        raise type(error)(error.details["reason"], **error.details) from error  # only the lab's own message


def _require_lab(api: RestClient) -> None:
    try:
        api.call("GET", "/")
    except NotFound:
        raise LabNotFound from None
