"""The service's own token and the catalog, against an identity service in this process."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.clients.auth import (
    CATALOG_MAX_AGE,
    CredentialsUnusable,
    ServiceTokens,
    create_password_tokens,
    create_rest_client,
    load_service_tokens,
)
from kilonova.clients.rest import EndpointNotFound, RemoteUnavailable
from kilonova.conf.load import load
from kilonova.http.transport import WsgiTransport
from tests.support.config import load_config
from tests.unit.clients.scripted_transport import ScriptedTransport, rest
from tests.unit.http import fake_keystone
from tests.unit.http.fake_keystone import URL, Keystone, token


@pytest.fixture
def tokens(keystone: Keystone) -> ServiceTokens:
    return create_password_tokens(
        WsgiTransport(keystone), auth_url=URL, username="nova", password="secret", project_name="service"
    )


def test_one_login_serves_many_calls(tokens: ServiceTokens, keystone: Keystone) -> None:
    assert tokens.headers() == tokens.headers() == {"X-Auth-Token": "service-1"}
    assert keystone.logins == 1


def test_a_refused_token_is_renewed_once_for_all_who_held_it(tokens: ServiceTokens, keystone: Keystone) -> None:
    stale = tokens.headers()
    assert tokens.renew(stale) is True
    assert tokens.renew(stale) is True
    assert tokens.headers() == {"X-Auth-Token": "service-2"}
    assert keystone.logins == 2


def test_a_client_gets_through_after_its_token_was_revoked(tokens: ServiceTokens) -> None:
    transport = ScriptedTransport((401, {}), (200, {}))
    assert rest(transport, tokens).request("GET", "/x").status == 200
    assert [headers["X-Auth-Token"] for _, _, headers, _ in transport.asked] == ["service-1", "service-2"]


def test_a_token_is_renewed_before_it_ends(keystone: Keystone, tokens: ServiceTokens, fake_clock) -> None:
    keystone.tokens["service"] = token("nova", seconds=600)
    tokens.headers()
    fake_clock.seconds = 470
    assert tokens.headers() == {"X-Auth-Token": "service-1"}
    fake_clock.seconds = 490
    tokens._plugin.invalidate()
    assert tokens.headers() == {"X-Auth-Token": "service-2"}


def test_an_unreachable_identity_service_is_unavailable(tokens: ServiceTokens, keystone: Keystone) -> None:
    keystone.broken = True
    with pytest.raises(RemoteUnavailable, match="identity service"):
        tokens.headers()


LOGIN = f"auth_type = password\nauth_url = {URL}\nusername = nova\npassword = secret\nproject_name = service\n"


def test_credentials_come_from_the_first_group_that_has_them(keystone: Keystone, tmp_path: Any) -> None:
    conf = load_config(tmp_path, f"[service_user]\n{LOGIN}")
    found = load_service_tokens(conf, ("placement", "service_user"), WsgiTransport(keystone))
    assert found.headers() == {"X-Auth-Token": "service-1"}


def test_no_credentials_at_all_names_the_groups_to_set(keystone: Keystone) -> None:
    with pytest.raises(CredentialsUnusable, match="placement, service_user"):
        load_service_tokens(load(warn=False), ("placement", "service_user"), WsgiTransport(keystone))


@pytest.mark.parametrize(
    ("text", "group", "expected"),
    [
        ("", "placement", "http://placement.test/One"),
        ("[placement]\nregion_name = Two\n", "placement", "http://placement.test/Two"),
        ("[placement]\nendpoint_override = http://elsewhere/\n", "placement", "http://elsewhere"),
        ("[glance]\nvalid-interfaces = public\n", "glance", "http://image.test/One"),
        ("", "cinder", "http://v.test/v3"),
        ("[neutron]\nendpoint_override = http://n:9696/v2.0/\n", "neutron", "http://n:9696"),
        ("[glance]\nendpoint_override = http://g/image\n", "glance", "http://g/image"),
        ("[glance]\napi_servers = http://g:9292/v2\n", "glance", "http://g:9292"),
        ("[glance]\napi_servers = http://a\nendpoint_override = http://b\n", "glance", "http://b"),
        ("[cyborg]\nendpoint_override = http://a/accelerator/v2\n", "cyborg", "http://a/accelerator"),
        ("[ironic]\nendpoint_override = http://b:6385/v1\n", "ironic", "http://b:6385"),
        ("[cinder]\nendpoint_template = http://c/v3/%(project_id)s\n", "cinder", "http://c/v3"),
        ("[cinder]\ncatalog_info = volumev3:cinderv3:publicURL\n", "cinder", "http://v.test/v3"),
    ],
)
def test_the_address_is_the_configured_one_or_the_catalogs(
    text: str, group: str, expected: str, tokens: ServiceTokens, keystone: Keystone, tmp_path: Any
) -> None:
    client = create_rest_client(load_config(tmp_path, text), group, WsgiTransport(keystone), tokens)
    assert client.url("/x") == f"{expected}/x"


def test_the_name_in_catalog_info_must_match(tokens, keystone, tmp_path):
    conf = load_config(tmp_path, "[cinder]\ncatalog_info = volumev3:another:publicURL\n")
    with pytest.raises(EndpointNotFound):
        create_rest_client(conf, "cinder", WsgiTransport(keystone), tokens).url("/x")


def test_a_service_that_is_not_in_the_catalog_is_unavailable(tokens: ServiceTokens, keystone: Keystone) -> None:
    with pytest.raises(EndpointNotFound, match="network"):
        create_rest_client(load(warn=False), "neutron", WsgiTransport(keystone), tokens).request("GET", "/x")


def test_a_service_that_is_registered_after_the_login_is_found(tokens, keystone, fake_clock, monkeypatch):
    client = create_rest_client(load(warn=False), "glance", WsgiTransport(keystone), tokens)
    with monkeypatch.context() as patch:
        patch.setattr(fake_keystone, "CATALOG", [row for row in fake_keystone.CATALOG if row["type"] != "image"])
        for _ in range(3):
            with pytest.raises(EndpointNotFound):
                client.url("")
    assert keystone.logins == 1
    fake_clock.seconds = CATALOG_MAX_AGE + 1
    assert (client.url(""), keystone.logins) == ("http://image.test/One", 2)
