"""The protocols of listeners and pools that fit together, and the TLS attributes of both."""

from __future__ import annotations

from typing import Final

from kilonova.embedded.database_access import Row
from kilonova.embedded.network import field_types
from kilonova.embedded.network.load_balancer import errors, tables
from kilonova.embedded.network.load_balancer.api_conventions import require
from kilonova.embedded.resource.definition import Attribute
from kilonova.http.fields import Enum
from kilonova.sql.connection import Connection

_PROXIES: Final = ("PROXY", "PROXYV2")
POOL_PROTOCOLS: Final = {
    "HTTP": ("HTTP", *_PROXIES),
    "HTTPS": ("HTTPS", "TCP", *_PROXIES),
    "TCP": ("HTTP", "HTTPS", "TCP", *_PROXIES),
    "TERMINATED_HTTPS": ("HTTP", *_PROXIES),
    "UDP": ("UDP",),
    "SCTP": ("SCTP",),
    "PROMETHEUS": (),
}
"""The protocols of pools that a listener can use, by its own protocol."""
NOT_TCP: Final = ("UDP", "SCTP")

TLS_ATTRIBUTES: Final = (
    Attribute("tls_ciphers", field_types.text(2048)),
    Attribute("tls_versions", field_types.List(Enum("SSLv3", "TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"))),
    Attribute("alpn_protocols", field_types.List(Enum("h2", "http/1.1", "http/1.0"))),
)
_TLS_DEFAULTS: Final[Row] = {
    "tls_ciphers": "TLS_AES_128_GCM_SHA256:TLS_AES_256_GCM_SHA384:TLS_CHACHA20_POLY1305_SHA256:"
    "ECDHE-ECDSA-AES128-GCM-SHA256:ECDHE-RSA-AES128-GCM-SHA256:ECDHE-ECDSA-AES256-GCM-SHA384:"
    "ECDHE-RSA-AES256-GCM-SHA384:ECDHE-ECDSA-CHACHA20-POLY1305:ECDHE-RSA-CHACHA20-POLY1305:"
    "DHE-RSA-AES128-GCM-SHA256:DHE-RSA-AES256-GCM-SHA384:DHE-RSA-CHACHA20-POLY1305",
    "tls_versions": ["TLSv1.2", "TLSv1.3"],
    "alpn_protocols": ["h2", "http/1.1", "http/1.0"],
}


def get_tls_defaults(row: Row) -> Row:
    """Return the default values of the TLS attributes that a listener or pool with TLS has not set."""
    return {name: value for name, value in _TLS_DEFAULTS.items() if not row[name]}


def check_fit(listener: Row, pool: Row) -> None:
    """Raise ValidationFailure if the listener cannot use the pool's protocol."""
    require(
        pool["protocol"] in POOL_PROTOCOLS[listener["protocol"]],
        f"the pool protocol {pool['protocol']} is invalid while the listener protocol is {listener['protocol']}",
    )


def check_pool(c: Connection, listener: Row, pool_id: str) -> None:
    """Raise ResourceNotFound or ValidationFailure unless the pool is one that the listener can use."""
    found = tables.pools.find(c, {"id": pool_id, "loadbalancer_id": listener["loadbalancer_id"]})
    if not found:
        raise errors.ResourceNotFound(kind="Pool", id=pool_id)
    check_fit(listener, found[0])
