"""Signing in to the web UI, and staying signed in."""

from __future__ import annotations

from playwright.sync_api import Browser, Page, expect

from tests.browser.accessibility import assert_accessible
from tests.browser.cloud import Cloud
from tests.browser.tabs import open_tab, sign_in, signed_in


def test_the_printed_address_signs_in_once_and_the_browser_stores_nothing(browser: Browser, cloud: Cloud) -> None:
    address = cloud.run("page").strip()
    with open_tab(browser, address) as page:
        assert signed_in(page).url == f"{cloud.url}/"
        assert page.context.storage_state() == {"cookies": [], "origins": []}
        assert page.evaluate("sessionStorage.length") == 0
        page.reload()
        expect(page.get_by_text("kilonova page")).to_be_visible()
        page.goto(address)
        expect(page.get_by_role("alert")).to_contain_text("has been used")
        assert_accessible(page)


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
    token = page.evaluate("import('./page/api.js').then(({session}) => session.token)")
    with page.expect_response(lambda answer: answer.ok and answer.request.headers.get("x-auth-token", token) != token):
        cloud.http.post(f"{cloud.url}/page/sign-out", headers={"X-Auth-Token": token})
    signed_in(page)


def test_a_cloud_below_a_prefix_has_its_own_page(browser: Browser, cloud: Cloud) -> None:
    made = cloud.call("POST", "lab/clouds", {"cloud": {"hosts": 2}})["cloud"]
    with open_tab(browser, made["url"]) as page:
        sign_in(page, "admin", made["credentials"]["admin"]["auth"]["password"])
        expect(page.locator(".host")).to_have_count(2)
    cloud.call("DELETE", f"lab/clouds/{made['id']}")
