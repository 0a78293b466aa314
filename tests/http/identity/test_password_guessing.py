"""Repeated wrong passwords lock out that user at that source address only."""

from __future__ import annotations

from typing import Any

import pytest

from kilonova.core import clock, json
from kilonova.embedded.identity.app import make_app
from kilonova.embedded.identity.model import Identity
from kilonova.http.transport import WsgiTransport
from tests.http.identity.client import PASSWORD, IdentityClient, id_of, login, password_login

TOKENS = "/v3/auth/tokens"


def attempt(client: IdentityClient, password: str = "wrong", **user: Any) -> int:
    """The status of a login as the user with these fields; `name="admin"` is of the default domain."""
    who = user if "id" in user or "domain" in user else {**user, "domain": {"id": "default"}}
    body = {"auth": {"identity": {"methods": ["password"], "password": {"user": {**who, "password": password}}}}}
    return client.request("POST", TOKENS, body).status


def guess(client: IdentityClient, **user: Any) -> list[int]:
    return [attempt(client, **user) for _ in range(10)]


def test_the_address_of_ten_wrong_passwords_waits_even_with_the_right_one(nobody: IdentityClient) -> None:
    assert guess(nobody, name="admin") == [401] * 10
    refused = nobody.request("POST", TOKENS, password_login("admin", PASSWORD))
    assert refused.status == 429
    assert 0 < int(refused.headers["Retry-After"]) <= 300
    assert refused.body["error"]["code"] == 429


def test_tokens_other_users_and_other_addresses_go_on(nobody: IdentityClient, admin: IdentityClient) -> None:
    guess(nobody, name="admin")
    assert admin.request("GET", "/v3/users").status == 200
    assert attempt(nobody, PASSWORD, name="demo") == 201
    assert attempt(nobody.at("192.0.2.2"), PASSWORD, name="admin") == 201


def test_unknown_and_existing_users_get_the_same_responses(nobody: IdentityClient) -> None:
    known = [nobody.request("POST", TOKENS, password_login("admin", "wrong")) for _ in range(11)]
    unknown = [nobody.request("POST", TOKENS, password_login("nobody", "wrong")) for _ in range(11)]
    assert [(one.status, one.body) for one in known] == [(one.status, one.body) for one in unknown]
    assert unknown[-1].status == 429


@pytest.mark.integration
def test_failures_count_per_user_whether_given_by_name_or_id(nobody: IdentityClient, admin: IdentityClient) -> None:
    named: list[dict[str, Any]] = [
        {"id": id_of(admin, "users", "demo")},
        {"name": "demo", "domain": {"id": "default"}},
        {"name": "demo", "domain": {"name": "Default"}},
    ]
    assert [attempt(nobody, **named[number % 3]) for number in range(10)] == [401] * 10
    assert [attempt(nobody, PASSWORD, **user) for user in named] == [429] * 3


def test_the_wait_ends_and_a_right_password_forgives_the_wrong_ones(
    nobody: IdentityClient, monkeypatch: pytest.MonkeyPatch
) -> None:
    guess(nobody, name="admin")
    later = clock.monotonic() + 301
    monkeypatch.setattr(clock, "monotonic", lambda: later)
    for _ in range(3):
        assert [attempt(nobody, name="admin") for _ in range(9)] == [401] * 9
        assert attempt(nobody, PASSWORD, name="admin") == 201


def test_the_old_password_of_a_change_cannot_be_guessed_either(nobody: IdentityClient) -> None:
    demo = login(nobody, "demo")
    path = f"/v3/users/{id_of(login(nobody, 'admin', scope='admin'), 'users', 'demo')}/password"
    change = {"user": {"password": "new", "original_password": "wrong"}}
    assert [demo.request("POST", path, change).status for _ in range(10)] == [401] * 10
    refused = demo.request("POST", path, {"user": {"password": "new", "original_password": PASSWORD}})
    assert refused.status == 429
    assert "Retry-After" in refused.headers
    assert attempt(nobody, PASSWORD, name="demo") == 429


def test_the_secret_of_an_application_credential_cannot_be_guessed(nobody: IdentityClient) -> None:
    demo = login(nobody, "demo", scope="demo")
    user = demo.request("GET", TOKENS, X_Subject_Token=str(demo.token)).body["token"]["user"]["id"]
    wanted = {"application_credential": {"name": "robot", "secret": "easy"}}
    made = demo.request("POST", f"/v3/users/{user}/application_credentials", wanted).body["application_credential"]

    def use(secret: str) -> int:
        how = {"methods": ["application_credential"], "application_credential": {"id": made["id"], "secret": secret}}
        return nobody.request("POST", TOKENS, {"auth": {"identity": how}}).status

    assert [use("wrong") for _ in range(10)] == [401] * 10
    assert use("easy") == 429
    assert attempt(nobody, PASSWORD, name="demo") == 201


def test_calls_inside_the_process_never_wait(identity: Identity) -> None:
    inside = WsgiTransport(make_app(identity))
    body = {"Content-Type": "application/json"}

    def enter(password: str) -> int:
        text = json.dumps(password_login("admin", password))
        return inside.send("POST", f"http://cloud{TOKENS}", body, text)[0]

    assert [enter("wrong") for _ in range(20)] == [401] * 20
    assert enter(PASSWORD) == 201


def test_a_user_can_be_exempt_from_the_lockout(nobody: IdentityClient, admin: IdentityClient) -> None:
    admin.make("user", name="robot", password=PASSWORD, options={"ignore_lockout_failure_attempts": True})
    guess(nobody, name="robot")
    assert attempt(nobody, PASSWORD, name="robot") == 201
