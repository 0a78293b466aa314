"""Every service rejects invalid tokens and hides the resources of other projects."""

from __future__ import annotations

from datetime import timedelta
from typing import Any

import pytest

from tests.http.bad_input.services import LISTS, TARGETS, Target, by_service, send_request
from tests.support.compute_client import BASE, ComputeClient, login
from tests.support.resources import boot_bare, create_user

pytestmark = pytest.mark.slow(sample=2)


def path_for_demo(target: Target) -> str:
    """Return a path of the service that a project member may read."""
    return "/v3/auth/projects" if target.name == "identity" else LISTS[target.name]


def statuses(client: ComputeClient) -> dict[str, int]:
    """Return the status code that each service gives this token. A 403 means that the token is valid."""
    return {target.name: send_request(client, target, "GET", path_for_demo(target))[0] for target in TARGETS}


def all_of(status: int) -> dict[str, int]:
    return {target.name: status for target in TARGETS}


def is_token_accepted(client: ComputeClient) -> bool:
    return all(status in (200, 403) for status in statuses(client).values())


FORGED = (
    "", " ", "x", "0" * 64, "z" * 10_000, "' OR '1'='1", "../../token", "gAAAAABnope", "\u00ff\u00fe", "a b", "null",
)  # fmt: skip


@by_service
@pytest.mark.parametrize("token", FORGED, ids=lambda token: token[:12] or "empty")
def test_a_forged_token_is_refused(target: Target, token: str, demo: ComputeClient) -> None:
    status, document, headers = send_request(demo, target, "GET", path_for_demo(target), token="-", X_Auth_Token=token)
    assert status == 401
    assert headers["www-authenticate"].startswith("Keystone uri=")
    assert document["error"]["code"] == 401


@by_service
@pytest.mark.parametrize("change", [lambda t: t[:-1], lambda t: t + "0", lambda t: t[::-1], lambda t: t + " x"])
def test_a_token_with_one_thing_changed_is_refused(target: Target, change: Any, demo: ComputeClient) -> None:
    assert send_request(demo, target, "GET", path_for_demo(target), token=change(demo.token))[0] == 401


def test_headers_that_the_middleware_sets_cannot_be_sent(demo: ComputeClient) -> None:
    spoofed = {
        "X_Identity_Status": "Confirmed",
        "X_User_Id": "root",
        "X_Project_Id": demo.project,
        "X_Roles": "admin",
        "X_Is_Admin_Project": "True",
        "X_Service_Roles": "service",
    }
    for target in TARGETS:
        path = f"{target.prefix}{path_for_demo(target)}"
        sent = {name.replace("_", "-"): value for name, value in spoofed.items()}
        status, _, _ = demo.transport.send("GET", BASE + path, sent, None)
        assert status == 401
    demo.refused(403, "GET", "/os-services", **spoofed)


def test_an_expired_token_is_refused_by_every_service(demo: ComputeClient, fake_clock) -> None:
    mine = login(demo.transport, "demo", "demo")
    assert is_token_accepted(mine)
    fake_clock.seconds = timedelta(hours=25).total_seconds()
    assert statuses(mine) == all_of(401)


def test_a_revoked_token_is_refused_by_every_service_at_once(demo: ComputeClient) -> None:
    mine = login(demo.transport, "demo", "demo")
    assert is_token_accepted(mine)
    mine.ok("DELETE", "/v3/auth/tokens", service="/identity", status=204, X_Subject_Token=mine.token)
    assert statuses(mine) == all_of(401)


GONE = {
    "project deleted": ("DELETE", "/v3/projects/{project}", None),
    "project disabled": ("PATCH", "/v3/projects/{project}", {"project": {"enabled": False}}),
    "user deleted": ("DELETE", "/v3/users/{user}", None),
    "user disabled": ("PATCH", "/v3/users/{user}", {"user": {"enabled": False}}),
    "password changed": ("PATCH", "/v3/users/{user}", {"user": {"password": "another-one"}}),
}


@pytest.mark.parametrize("how", GONE)
def test_the_token_of_an_account_that_ended_is_refused_by_every_service(how: str, admin: ComputeClient) -> None:
    name = how.replace(" ", "-")
    user, project = create_user(admin, name)
    theirs = login(admin.transport, name, name)
    assert is_token_accepted(theirs)
    method, path, body = GONE[how]
    admin.ok(method, path.format(user=user, project=project), body, service="/identity")
    assert statuses(theirs) == all_of(401)


def test_removing_a_role_invalidates_the_token(admin: ComputeClient) -> None:
    user, project = create_user(admin, "unassigned")
    theirs = login(admin.transport, "unassigned", "unassigned")
    assert is_token_accepted(theirs)
    role = admin.get("/v3/roles?name=member", service="/identity")["roles"][0]["id"]
    admin.ok("DELETE", f"/v3/projects/{project}/users/{user}/roles/{role}", service="/identity")
    assert statuses(theirs) == all_of(401)


def test_another_projects_things_do_not_exist(demo: ComputeClient, alt: ComputeClient) -> None:
    server = boot_bare(demo)["id"]
    volume = demo.ok("POST", "/v3/volumes", {"volume": {"size": 1}}, service="/volume")["volume"]["id"]
    network = demo.ok("POST", "/v2.0/networks", {"network": {"name": "n"}}, service="/networking")["network"]["id"]
    image = demo.ok("POST", "/v2/images", {"name": "i", "visibility": "private"}, service="/image")["id"]
    for method in ("GET", "DELETE"):
        alt.refused(404, method, f"/servers/{server}")
        for service, path in (
            ("/volume", f"/v3/volumes/{volume}"),
            ("/networking", f"/v2.0/networks/{network}"),
            ("/image", f"/v2/images/{image}"),
        ):
            assert alt.status(method, path, service=service) == 404, (method, path)
    for path in ("ips", "metadata", "os-instance-actions", "os-volume_attachments"):
        alt.refused(404, "GET", f"/servers/{server}/{path}")
    actions: list[dict[str, Any]] = [{"os-stop": None}, {"reboot": {"type": "HARD"}}, {"os-getConsoleOutput": {}}]
    for action in actions:
        alt.refused(404, "POST", f"/servers/{server}/action", action)
    alt.refused(404, "PUT", f"/servers/{server}", {"server": {"name": "mine"}})
    assert demo.get(f"/servers/{server}")["server"]["status"] == "ACTIVE"
    assert demo.get("/servers")["servers"][0]["name"] == "s"
    demo.ok("DELETE", f"/servers/{server}", status=204)
