"""The metadata service's WSGI application, which serves the EC2 and OpenStack metadata trees."""

from __future__ import annotations

import logging
import posixpath
from collections.abc import Callable, Iterable
from typing import Any

from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import instance_metadata
from kilonova.core import log
from kilonova.core.errors import Invalid, KilonovaError, NotFound
from kilonova.http.error_format import REASONS, ErrorResponse, format_plain_error
from kilonova.metadata import ec2, openstack
from kilonova.metadata.lookup import MetadataLookup
from kilonova.metadata.server_data import LATEST, format_listing
from kilonova.metadata.settings import MetadataSettings
from kilonova.sql import deadlocks
from kilonova.sql.transient_errors import to_try_again

LOG = logging.getLogger(__name__)

_TEXT = (("Content-Type", "text/plain; charset=UTF-8"),)
_BYTES = (("Content-Type", "text/plain; charset=ISO-8859-1"),)
_JSON = (("Content-Type", "application/json"),)
_READ_METHODS = ("GET", "HEAD")


class MetadataPathNotFound(NotFound):
    """The metadata path does not exist for this server."""

    code, message = "nothing_here", "There is nothing at this path."


class MethodInvalid(Invalid):
    """The HTTP method is not allowed on this path. It is a 400, because Neutron's proxy does not pass on 405."""

    code, message = "method_unusable", "{method} is not used here."


class MetadataApp:
    """The metadata service's WSGI application; it can be mounted at any SCRIPT_NAME."""

    def __init__(self, api: ApiContext, settings: MetadataSettings) -> None:
        self._api = api
        self._lookup = MetadataLookup(api, settings)

    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        status, headers, body = self._build_response(environ)
        start_response(f"{status} {REASONS[status]}", [*headers, ("Content-Length", str(len(body)))])
        return () if environ["REQUEST_METHOD"] == "HEAD" else (body,)

    def _build_response(self, environ: dict[str, Any]) -> ErrorResponse:
        segments = [part for part in posixpath.normpath("/" + environ.get("PATH_INFO", "")).split("/") if part]
        if segments[:1] == ["ec2"]:  # the optional name of the EC2 tree
            del segments[0]
        try:
            return self._dispatch(environ, segments)
        except KilonovaError as error:
            if error.status >= 500:
                LOG.error("%s failed: %s", log.truncate(environ.get("PATH_INFO", "")), error.text)
            return format_plain_error(error.status, error.text, environ)
        except Exception as error:
            if to_try_again(error):
                raise  # the middleware responds with 503
            LOG.exception("Unexpected exception in %s", environ.get("PATH_INFO", ""))
            return format_plain_error(500, "The metadata service has failed; try again.", environ)

    def _dispatch(self, environ: dict[str, Any], segments: list[str]) -> ErrorResponse:
        method = environ["REQUEST_METHOD"]
        writes = method == "POST" and segments[:1] == ["openstack"] and openstack.is_password(segments[1:])
        if method not in _READ_METHODS and not writes:
            raise MethodInvalid(method=method)
        if not segments:  # the list of versions needs no authentication
            return 200, _TEXT, format_listing([*ec2.VERSIONS, LATEST])
        source = self._lookup.find(environ)
        if writes:
            return self._set_password(source.server.uuid, environ)
        content = openstack.read(source, segments[1:]) if segments[0] == "openstack" else ec2.read(source, segments)
        if content is None:
            raise MetadataPathNotFound
        if segments[-1].endswith(".json"):
            return 200, _JSON, content
        return 200, _TEXT if _is_utf8(content) else _BYTES, content

    def _set_password(self, uuid: str, environ: dict[str, Any]) -> ErrorResponse:
        length = int(environ.get("CONTENT_LENGTH") or 0)
        password = environ["wsgi.input"].read(min(length, instance_metadata.MAX_PASSWORD_BYTES + 1)) if length else b""
        deadlocks.retry(lambda: instance_metadata.set_password(self._api, uuid, password))
        self._lookup.evict(uuid)
        return 200, _TEXT, b""


def _is_utf8(content: bytes) -> bool:
    """Return whether the content is valid UTF-8.

    Neutron's proxy decodes each body by its charset and re-encodes it, so other content is labeled ISO-8859-1, which
    preserves any bytes.
    """
    try:
        content.decode()
    except UnicodeDecodeError:
        return False
    return True
