"""The TLS options of the console proxy."""

import ssl

import pytest

from kilonova.conf.load import ConfigError, load
from kilonova.consoleproxy.settings import from_conf, restrict_tls
from kilonova.wiring.consoleproxy import create_console_proxy, create_consoleproxy_service


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({}, r"needs \[vnc\] vencrypt_ca_certs"),
        ({"vnc.vencrypt_ca_certs": "none.pem"}, "vencrypt_ca_certs cannot be used: no such file"),
        ({"vnc.vencrypt_ca_certs": "a", "vnc.vencrypt_client_key": "b"}, r"needs \[vnc\] vencrypt_client_cert"),
        ({"vnc.auth_schemes": "tls"}, "auth_schemes cannot be"),
    ],
)
def test_vencrypt_needs_usable_options(options, message):
    with pytest.raises(ConfigError, match=message):
        from_conf(load(overrides={"vnc.auth_schemes": "vencrypt"} | options))


def test_a_proxy_with_ssl_only_never_serves_plain_http():
    with pytest.raises(ConfigError, match=r"HTTPS cannot be served with self\.pem"):
        create_consoleproxy_service(load(overrides={"ssl_only": True}), "127.0.0.1", 0)
    with pytest.raises(ConfigError, match=r"ssl_only needs \[http\] cert_file"):
        create_console_proxy(load(overrides={"ssl_only": True}), None)


def test_the_version_and_the_ciphers_apply():
    context, cipher = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), "ECDHE-RSA-AES256-GCM-SHA384"
    restrict_tls(context, load(overrides={"console.ssl_minimum_version": "tlsv1_3", "console.ssl_ciphers": cipher}))
    assert context.minimum_version == ssl.TLSVersion.TLSv1_3
    assert [one["name"] for one in context.get_ciphers() if one["protocol"] == "TLSv1.2"] == [cipher]
    with pytest.raises(ConfigError, match="selects no cipher"):
        restrict_tls(context, load(overrides={"console.ssl_ciphers": "strong"}))
