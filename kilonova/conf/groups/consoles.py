"""`[vnc]`, `[spice]`, `[serial_console]`, `[mks]`, `[consoleauth]` and `[console]`: remote console options."""

from __future__ import annotations

from oslo_config import cfg, types

DEFAULT = (
    cfg.BoolOpt("ssl_only", default=False, help="Whether the console proxy serves only HTTPS, with `cert` and `key`."),
    cfg.StrOpt("cert", default="self.pem", help="Certificate for `ssl_only`, unless `[http] cert_file` is set."),
    cfg.StrOpt("key", help="Private key of `cert`; unset means that `cert` contains it."),
)

VNC = (
    cfg.BoolOpt("enabled", default=True, help="Whether users can open VNC consoles; read by agents."),
    cfg.URIOpt(
        "novncproxy_base_url",
        default="http://127.0.0.1:6080/vnc_auto.html",
        help="URL of the console proxy for VNC, as browsers reach it; read by agents.",
    ),
    cfg.HostAddressOpt("server_listen", default="127.0.0.1", help="Address on which guests' VNC servers listen."),
    cfg.HostAddressOpt(
        "server_proxyclient_address",
        default="127.0.0.1",
        help="Address at which the console proxy reaches the VNC servers of this host.",
    ),
    cfg.ListOpt(
        "auth_schemes",
        default=["none"],
        item_type=types.String(choices=["none", "vencrypt"]),
        help="How the console proxy may connect to VNC servers, the preferred way first: vencrypt (TLS) or none.",
    ),
    cfg.StrOpt("vencrypt_ca_certs", help="PEM file with the authorities that sign the certificates of VNC servers."),
    cfg.StrOpt("vencrypt_client_cert", help="PEM file with the certificate that the console proxy shows to them."),
    cfg.StrOpt("vencrypt_client_key", help="Private key of `vencrypt_client_cert`; unset means that it contains it."),
)

SPICE = (
    cfg.BoolOpt("enabled", default=False, help="Whether users can open SPICE consoles; read by agents."),
    cfg.URIOpt(
        "html5proxy_base_url",
        default="http://127.0.0.1:6082/spice_auto.html",
        help="URL of the console proxy for SPICE, as browsers reach it; read by agents.",
    ),
    cfg.URIOpt(
        "spice_direct_proxy_base_url",
        default="http://127.0.0.1:13002/nova",
        help="URL of an external proxy for consoles of type spice-direct; read by agents.",
    ),
    cfg.StrOpt("server_listen", default="127.0.0.1", help="Address on which guests' SPICE servers listen."),
    cfg.StrOpt(
        "server_proxyclient_address",
        default="127.0.0.1",
        help="Address at which the console proxy reaches the SPICE servers of this host.",
    ),
)

SERIAL = (
    cfg.BoolOpt("enabled", default=False, help="Whether users can open serial consoles; read by agents."),
    cfg.URIOpt(
        "base_url",
        default="ws://127.0.0.1:6083/",
        help="URL of the console proxy for serial consoles; read by agents. With the URL of the proxy's page "
        "serial.html, the console opens in a browser.",
    ),
    cfg.StrOpt(
        "proxyclient_address",
        default="127.0.0.1",
        help="Address at which the console proxy reaches the serial consoles of this host.",
    ),
    cfg.StrOpt(
        "port_range",
        default="10000:20000",
        regex=r"^\d+:\d+$",
        help="Range of TCP ports for guests' serial consoles, as first:last.",
    ),
)

MKS = (
    cfg.BoolOpt("enabled", default=False, help="Whether users can open WebMKS consoles; read by agents."),
    cfg.URIOpt("mksproxy_base_url", default="http://127.0.0.1:6090/", help="URL of a proxy for WebMKS consoles."),
)

AUTH = (
    cfg.IntOpt("token_ttl", default=600, min=0, help="Seconds after which the token in a console URL expires."),
    cfg.BoolOpt(
        "enforce_session_timeout",
        default=False,
        help="Whether the console proxy also ends open connections when their console token expires.",
    ),
)

PROXY = (
    cfg.ListOpt(
        "allowed_origins",
        default=[],
        help="Hosts whose web pages may open consoles, besides the host of the console proxy itself.",
    ),
    cfg.StrOpt("ssl_ciphers", help="OpenSSL's list of the ciphers that the console proxy accepts with TLS 1.2."),
    cfg.StrOpt(
        "ssl_minimum_version",
        default="default",
        choices=["default", "tlsv1_1", "tlsv1_2", "tlsv1_3"],
        help="Lowest TLS version that the console proxy accepts. It never accepts one below 1.2.",
    ),
    cfg.IntOpt(
        "max_connections", default=200, min=1, help="Maximum number of open consoles per console proxy. Not in Nova."
    ),
    cfg.IntOpt(
        "max_connections_per_project",
        default=50,
        min=1,
        help="Maximum number of open consoles of one project's servers. Not in Nova.",
    ),
    cfg.IntOpt(
        "max_connections_per_token",
        default=10,
        min=1,
        help="Maximum number of concurrent connections that use the same console token. Not in Nova.",
    ),
)
