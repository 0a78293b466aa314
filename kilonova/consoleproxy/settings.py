"""Settings of the console proxy: connection limits, allowed origins, session timeout and TLS."""

from __future__ import annotations

import ssl
from typing import Any

from kilonova.conf.load import ConfigError
from kilonova.conf.settings import option, read_settings
from kilonova.consoleproxy.vnc_security import VncSecurity
from kilonova.core.data_classes import dataclass
from kilonova.http.server.settings import refuse_passphrase


@dataclass(frozen=True, slots=True)
class ProxySettings:
    """The console proxy's connection limits, allowed origins and session timeout.

    connections, connections_per_project, connections_per_token: maximum numbers of concurrent connections.
    origins: hosts whose pages may open consoles.
    ends_with_token: whether a connection is closed when its token expires.
    vnc_security: None if the proxy relays the handshake of VNC unchanged.
    """

    connections: int = option("console.max_connections")
    connections_per_project: int = option("console.max_connections_per_project")
    connections_per_token: int = option("console.max_connections_per_token")
    origins: tuple[str, ...] = option("console.allowed_origins")
    ends_with_token: bool = option("consoleauth.enforce_session_timeout")
    vnc_security: VncSecurity | None = None


def from_conf(conf: Any) -> ProxySettings:
    """Read the console proxy's settings from a loaded configuration. Raises ConfigError for unusable TLS files."""
    schemes = tuple(conf.vnc.auth_schemes or ())
    security = VncSecurity(schemes, _create_vencrypt_context(conf.vnc)) if "vencrypt" in schemes else None
    return read_settings(ProxySettings, conf, vnc_security=security)


def restrict_tls(context: ssl.SSLContext, conf: Any) -> None:
    """Apply the ciphers and the lowest TLS version of `[console]` to the proxy's server. Raises ConfigError."""
    if conf.console.ssl_minimum_version == "tlsv1_3":
        context.minimum_version = ssl.TLSVersion.TLSv1_3
    try:
        if conf.console.ssl_ciphers:
            context.set_ciphers(conf.console.ssl_ciphers)
    except ssl.SSLError:
        raise ConfigError("[console] ssl_ciphers selects no cipher that OpenSSL knows.") from None


def _create_vencrypt_context(vnc: Any) -> ssl.SSLContext:
    if not vnc.vencrypt_ca_certs:
        raise ConfigError("[vnc] auth_schemes = vencrypt needs [vnc] vencrypt_ca_certs.")
    if vnc.vencrypt_client_key and not vnc.vencrypt_client_cert:
        raise ConfigError("[vnc] vencrypt_client_key needs [vnc] vencrypt_client_cert.")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False  # as in Nova: hosts are known by their addresses, which certificates often lack
    name = "vencrypt_ca_certs"
    try:
        context.load_verify_locations(vnc.vencrypt_ca_certs)
        if vnc.vencrypt_client_cert:
            name = "vencrypt_client_cert"
            context.load_cert_chain(vnc.vencrypt_client_cert, vnc.vencrypt_client_key or None, refuse_passphrase)
    except OSError as error:  # also an ssl.SSLError
        raise ConfigError(f"[vnc] {name} cannot be used: {(error.strerror or str(error)).lower()}.") from error
    return context
