"""Error response bodies of the embedded services, in the formats of Keystone, Glance, Neutron, Cinder and Octavia.

The formats are generic: this module does not refer to any specific error class.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kilonova.core import json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.http.error_format import COMPUTE_FAULTS, REASONS, ErrorResponse

Render = Callable[[int, str, "KilonovaError | None"], "dict[str, Any]"]

_NEUTRON_TYPES = {
    "BodyIncomplete": "BodyCutOff",
    "ContentTypeMissing": "NoContentType",
    "MediaTypeUnsupported": "WrongMediaType",
    "QueryEncodingInvalid": "NotTextInQuery",
    "TransientFailure": "Shortage",
}
"""The released `type` of errors whose class has another name."""


@dataclass(frozen=True, slots=True)
class EmbeddedErrorFormat:
    """The JSON error format of one embedded service; `render(status, text, error)` builds the body."""

    render: Render
    media_types: tuple[str, ...] = ("application/json",)

    def format_fault(
        self, status: int, text: str, environ: dict[str, Any], error: KilonovaError | None
    ) -> ErrorResponse:
        """Return the HTTP error response (status, headers and JSON body) for an error."""
        return status, (("Content-Type", "application/json"),), json.dumps(self.render(status, text, error))

    def format_unmatched(self, environ: dict[str, Any], allow: tuple[str, ...]) -> ErrorResponse:
        """Return the response to a request that matches no route: 404 for its path, or 405 for its method."""
        if not allow:
            text = f"{environ.get('PATH_INFO') or '/'} is not a path that this embedded service serves."
            return self.format_fault(404, text, environ, None)
        text = f"The method {environ['REQUEST_METHOD']} is not served on this path."
        status, headers, body = self.format_fault(405, text, environ, None)
        return status, (*headers, ("Allow", ", ".join(allow))), body


def _get_title(status: int) -> str:
    return REASONS.get(status, "Error")


def _render_keystone_error(status: int, text: str, error: KilonovaError | None) -> dict[str, Any]:
    return {"error": {"code": status, "message": text, "title": _get_title(status)}}


def _render_glance_error(status: int, text: str, error: KilonovaError | None) -> dict[str, Any]:
    return {"code": f"{status} {_get_title(status)}", "title": _get_title(status), "message": text}


def _render_neutron_error(status: int, text: str, error: KilonovaError | None) -> dict[str, Any]:
    # The type is the error's class name: clients tell errors apart by it.
    kind = type(error).__name__ if error is not None else "HTTP" + _get_title(status).replace(" ", "")
    return {"NeutronError": {"type": _NEUTRON_TYPES.get(kind, kind), "message": text, "detail": ""}}


def _render_cinder_error(status: int, text: str, error: KilonovaError | None) -> dict[str, Any]:
    return {COMPUTE_FAULTS.get(status, "computeFault"): {"code": status, "message": text}}


def _render_octavia_error(status: int, text: str, error: KilonovaError | None) -> dict[str, Any]:
    return {"faultcode": "Client" if status < 500 else "Server", "faultstring": text, "debuginfo": None}


IDENTITY = EmbeddedErrorFormat(_render_keystone_error)
IMAGES = EmbeddedErrorFormat(
    _render_glance_error,
    (
        "application/json",
        "application/openstack-images-v2.1-json-patch",
        "application/openstack-images-v2.0-json-patch",
    ),
)
NETWORK = EmbeddedErrorFormat(_render_neutron_error)
LOAD_BALANCER = EmbeddedErrorFormat(_render_octavia_error)
VOLUMES = EmbeddedErrorFormat(_render_cinder_error)
