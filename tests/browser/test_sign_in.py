"""Signing in to the web UI, and staying signed in."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, Page, expect

from kilonova.webui import session_cookie
from tests.browser.cloud import Cloud, running
from tests.browser.controls import assert_accessible, button, follow, switch_project
from tests.browser.tabs import open_tab, sign_in, signed_in

READABLE = "JSON.stringify([document.cookie, {...localStorage}, {...sessionStorage}, document.body.innerHTML])"


def token_of(page: Page) -> str:
    """The token of the only session, which takes both the cookie and the key in the local storage."""
    (cookie,), key = page.context.cookies(), page.evaluate("Object.values(localStorage)[0]").split()[0]
    sent = {"HTTP_COOKIE": f"{cookie['name']}={cookie['value']}", "HTTP_X_KILONOVA_SESSION": key}
    return session_cookie.read(sent | {"HTTP_X_KILONOVA_PAGE": "1"}).token


def status_with(cloud: Cloud, token: str) -> int:
    return cloud.http.get(f"{cloud.url}/compute/v2.1/servers", headers={"X-Auth-Token": token}).status_code


def test_the_printed_address_signs_in_once_and_the_session_survives_a_reload(browser: Browser, cloud: Cloud) -> None:
    address = cloud.run("page").strip()
    with open_tab(browser, address) as page:
        assert signed_in(page).url == f"{cloud.url}/"
        page.reload()
        token = token_of(signed_in(page))
        assert status_with(cloud, token) == 200
        assert token not in page.evaluate(READABLE)
        assert page.evaluate("document.cookie") == ""
        with page.expect_response("**/sign-out"):
            button(page, "Sign out").click()
        assert status_with(cloud, token) == 401
        assert page.context.storage_state() == {"cookies": [], "origins": []}
        expect(page.get_by_text("kilonova page")).to_be_visible()
        page.goto(address)
        expect(page.get_by_role("alert")).to_contain_text("has been used")
        assert_accessible(page)


@pytest.mark.full
def test_all_tabs_share_the_session_and_its_project(page: Page, cloud: Cloud) -> None:
    cloud.create_server("of-demo")
    cloud.create_server("of-admin", user="admin")
    follow(page, "Servers")
    expect(page.get_by_role("row", name="of-demo").get_by_role("cell", name="demo", exact=True)).to_be_visible()
    with page.context.expect_page() as opened:
        page.get_by_role("link", name="of-demo").click(modifiers=["ControlOrMeta"])
    second = opened.value
    expect(second.locator(".server-facts > div").first).to_have_text("Projectdemo")
    follow(second, "Quotas")
    switch_project(page, "demo")
    expect(second.get_by_role("heading", name="Quotas of project demo")).to_be_visible()
    page.reload()
    expect(page.get_by_role("link", name="of-demo")).to_be_visible()
    expect(page.get_by_role("link", name="of-admin")).to_be_hidden()
    button(second, "Sign out").click()
    expect(page.get_by_role("heading", name="Sign in to this cloud")).to_be_visible()


@pytest.mark.full
def test_clouds_on_two_ports_have_separate_sessions(page: Page, cloud: Cloud, tmp_path: Path) -> None:
    own = f"/page/session/{cloud.url.rpartition(':')[2]}"
    with running(tmp_path, hosts=1) as other:
        second = page.context.new_page()
        second.goto(other.page_url())
        expect(second.locator(".host")).to_have_count(1)
        assert own in [cookie["path"] for cookie in page.context.cookies()]
        assert not page.context.cookies([f"{cloud.url}/compute/v2.1/servers", other.url])
        second.goto(f"{other.url}/healthz")  # a page of that origin without a Content-Security-Policy
        with second.expect_response(f"**{own}/sign-out") as answer:
            second.evaluate(
                "(action) => document.body.appendChild(Object.assign(document.createElement('form'),"
                " {action, method: 'post'})).submit()",
                f"{cloud.url}{own}/sign-out",
            )
        assert answer.value.status == 403
        second.wait_for_url("**/sign-out")
        second.goto(other.url)
        with second.expect_response("**/sign-out"):
            button(second, "Sign out").click()
    page.reload()
    expect(page.locator(".host")).to_have_count(24)


def test_a_user_signs_in_with_a_password_or_an_application_credential(browser: Browser, cloud: Cloud) -> None:
    path = f"identity/v3/users/{cloud.session('demo')['user']['id']}/application_credentials"
    made = cloud.call("POST", path, {"application_credential": {"name": "page"}}, "demo")["application_credential"]
    with open_tab(browser, cloud.url) as page:
        sign_in(page, "demo", "wrong")
        expect(page.get_by_role("alert")).to_contain_text("credentials are wrong")
        sign_in(page, "demo", cloud.password("demo"))
        page.get_by_role("button", name="Sign out").click()
        page.get_by_role("button", name="Application credential").click()
        page.get_by_label("Credential ID").fill(made["id"])
        page.get_by_label("Secret").fill(made["secret"])
        page.keyboard.press("Enter")
        expect(page.get_by_text("project demo")).to_be_visible()
        cloud.call("DELETE", f"{path}/{made['id']}", user="demo")
        expect(page.get_by_text("Your session has ended")).to_be_visible()


def test_a_session_by_key_replaces_a_token_that_has_become_invalid(page: Page, cloud: Cloud) -> None:
    token = token_of(page)
    with page.expect_response(lambda answer: answer.ok and answer.url.endswith("/resume")):
        cloud.http.post(f"{cloud.url}/page/sign-out", headers={"X-Auth-Token": token})
    assert status_with(cloud, token_of(signed_in(page))) == 200


def test_a_cloud_below_a_prefix_has_its_own_page(browser: Browser, cloud: Cloud) -> None:
    made = cloud.call("POST", "lab/clouds", {"cloud": {"hosts": 2}})["cloud"]
    with open_tab(browser, made["url"]) as page:
        sign_in(page, "admin", made["credentials"]["admin"]["auth"]["password"])
        expect(page.locator(".host")).to_have_count(2)
    cloud.call("DELETE", f"lab/clouds/{made['id']}")
