"""Access to the laboratory's API of a running cloud, with the credentials that `scheduler_api` finds."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support import scheduler_api
from kilonova.core.errors import Conflict, Invalid, NotFound

if TYPE_CHECKING:
    from kilonova.clients.rest import RestClient


class NoLaboratory(NotFound):
    code = "no_laboratory"
    message = "This cloud has no laboratory. Only `kilonova up` has one, and only on a loopback address."


def call(arguments: argparse.Namespace, method: str, path: str, body: Mapping[str, Any] | None = None) -> Any:
    """Call the laboratory of the cloud that `scheduler_api.cloud_options` select; returns the body.

    Raises NoLaboratory, NotAdministrator and the errors of `clients.rest`.
    """
    api = scheduler_api.beside_compute(arguments, "lab")
    try:
        return scheduler_api.call(api, method, path, body)
    except (Invalid, NotFound, Conflict) as error:
        if isinstance(error, NotFound):
            _require_laboratory(api)
        if error.details.get("service") != api.service:
            raise
        raise type(error)(error.details["reason"], **error.details) from error  # only the laboratory's own message


def _require_laboratory(api: RestClient) -> None:
    try:
        api.call("GET", "/")
    except NotFound:
        raise NoLaboratory from None
