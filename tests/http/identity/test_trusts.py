"""Trusts over time and across a reset. tests/differential/services/keystone compares their API with Keystone's."""

from __future__ import annotations

from datetime import timedelta

import pytest

from kilonova.core import clock
from kilonova.embedded.identity import trusts
from tests.http.identity.client import IdentityClient, id_of, login, password_login
from tests.support.cloud import start_cloud
from tests.support.compute_client import PASSWORD

TRUSTS = "/v3/OS-TRUST/trusts"


@pytest.fixture
def give(admin):
    """A function with which a client gives the role member on the project demo to a user, and gets the trust's id."""

    def create(client, trustee, trustor="demo", **fields):
        users = {"trustor_user_id": id_of(admin, "users", trustor), "trustee_user_id": id_of(admin, "users", trustee)}
        body = {"project_id": id_of(admin, "projects", "demo"), "roles": [{"name": "member"}], "impersonation": True}
        answer = client.request("POST", TRUSTS, {"trust": users | body | fields})
        assert answer.status == 201, answer.body
        return answer.body["trust"]["id"]

    return create


def use(client: IdentityClient, user: str, trust: str) -> IdentityClient:
    return login(client, user, scope={"OS-TRUST:trust": {"id": trust}})


def try_to_use(client: IdentityClient, user: str, trust: str) -> int:
    body = password_login(user, scope={"OS-TRUST:trust": {"id": trust}})
    return client.request("POST", "/v3/auth/tokens", body).status


def works(client: IdentityClient) -> bool:
    return client.request("GET", "/v3/auth/catalog").status == 200


def test_a_trust_and_its_tokens_expire_together(fake_clock, nobody, demo, give):
    trust = give(demo, "alt_demo", expires_at=clock.iso_z(clock.utcnow() + timedelta(seconds=100)))
    trustee = use(nobody, "alt_demo", trust)
    assert works(trustee)
    fake_clock.sleep(101)
    assert not works(trustee)
    assert try_to_use(nobody, "alt_demo", trust) == 401
    assert demo.request("GET", f"{TRUSTS}/{trust}").status == 404


def test_only_a_successful_login_counts_as_a_use_and_the_last_token_stays_valid(fake_clock, nobody, demo, give):
    trust = give(demo, "alt_demo", remaining_uses=1)
    assert try_to_use(nobody, "admin", trust) == 403
    trustee = use(nobody, "alt_demo", trust)
    assert try_to_use(nobody, "alt_demo", trust) == 401
    fake_clock.sleep(100)  # longer than tokens are cached
    assert works(trustee)


@pytest.mark.parametrize("user", ["demo", "alt_demo", "admin"])
@pytest.mark.parametrize("request_", [("DELETE", None), ("PATCH", {"user": {"enabled": False}})])
def test_a_redelegated_token_ends_with_any_user_of_its_chain(nobody, admin, demo, give, user, request_):
    first = give(demo, "alt_demo", allow_redelegation=True)
    last = use(nobody, "admin", give(use(nobody, "alt_demo", first), "admin"))
    assert works(last)
    assert admin.request(request_[0], f"/v3/users/{id_of(admin, 'users', user)}", request_[1]).status < 300
    assert not works(last)


def test_a_snapshot_keeps_a_trust_and_a_reset_removes_it(tmp_path):
    with start_cloud(tmp_path / "state") as cloud:
        admin, demo, identity = cloud.admin, cloud.demo, {"service": "/identity"}
        trust = {"trustor_user_id": demo.user, "trustee_user_id": admin.user, "project_id": demo.project}
        trust |= {"impersonation": False, "roles": [{"name": "reader"}]}
        scope = {"OS-TRUST:trust": {"id": demo.ok("POST", TRUSTS, {"trust": trust}, **identity)["trust"]["id"]}}
        body = password_login("admin", PASSWORD, scope)
        token = {"X_Auth_Token": admin.request("POST", "/v3/auth/tokens", body, **identity).headers["X-Subject-Token"]}
        assert admin.status("GET", "/servers", **token) == 200
        assert admin.status("GET", "/os-hypervisors", **token) == 403

        admin.ok("POST", "/snapshots", {"snapshot": {"name": "trusting"}}, service="/lab")
        admin.ok("POST", "/snapshots/trusting/restore", service="/lab")
        assert admin.status("GET", "/servers", **token) == 200
        admin.ok("POST", "/reset", service="/lab")
        assert admin.status("GET", "/servers", **token) == 401
        assert admin.get(TRUSTS, **identity)["trusts"] == []
        admin.ok("POST", "/snapshots/trusting/restore", service="/lab")
        assert admin.status("POST", "/v3/auth/tokens", body, **identity) == 201


def test_a_user_has_a_limited_number_of_usable_trusts(monkeypatch, fake_clock, demo, give):
    monkeypatch.setattr(trusts, "MAX_PER_TRUSTOR", 2)
    give(demo, "alt_demo")
    give(demo, "alt_demo", expires_at=clock.iso_z(clock.utcnow() + timedelta(seconds=100)))
    with pytest.raises(AssertionError, match="at most 2 trusts"):
        give(demo, "alt_demo")
    fake_clock.sleep(101)
    give(demo, "alt_demo")
