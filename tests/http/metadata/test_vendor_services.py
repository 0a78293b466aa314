"""Vendor data from the operator's own services, through the HTTP server of the metadata service."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

from kilonova.compute.servers import instance_metadata
from kilonova.conf.load import ConfigError
from kilonova.core import json
from kilonova.http.server.settings import ServerSettings
from kilonova.http.transport import SocketTransport
from kilonova.metadata import config_drive, openstack
from kilonova.metadata.app import MetadataApp
from kilonova.metadata.server_data import ServerMetadata
from kilonova.metadata.settings import MetadataSettings
from tests.http.metadata.conftest import USER_DATA, Guest, MetadataCloud
from tests.http.metadata.fake_vendor_service import configured, serving
from tests.support.compute_client import PASSWORD
from tests.support.fake_port import serve_app
from tests.support.waiting import wait_until

PATH = "/openstack/latest/vendor_data2.json"


def serve_metadata(
    place: MetadataCloud, guest: Guest, settings: MetadataSettings, **limits: Any
) -> AbstractContextManager[int]:
    """Serve the metadata service for one guest on an HTTP server; the context manager yields the port."""
    app = MetadataApp(place.api, settings)
    address = guest.server["addresses"]["private"][0]["addr"]

    def come(environ: dict[str, Any], start_response: Callable[..., Any]) -> Any:
        return app(environ | {"REMOTE_ADDR": address}, start_response)

    return serve_app(come, ServerSettings(**limits), waits_for_others=openstack.calls_vendor_services)


def get(port: int, path: str = PATH) -> tuple[int, bytes]:
    status, _, body = SocketTransport().send("GET", f"http://127.0.0.1:{port}{path}", {}, None)
    return status, body


def test_each_service_is_asked_about_the_server_once_while_its_data_are_cached(
    place: MetadataCloud, guest: Guest, tmp_path: Path
) -> None:
    with serving() as one, serving(answer=("200 OK", b'["a"]')) as two:
        targets = (
            f"vendordata_dynamic_targets = one@http://127.0.0.1:{one.port}/v/?a=b, two@http://127.0.0.1:{two.port}"
        )
        with serve_metadata(place, guest, configured(tmp_path, targets)) as port:
            for _ in range(2):
                status, body = get(port)
                assert (status, json.loads(body)) == (200, {"static": {}, "one": {"role": "web"}, "two": ["a"]})
            assert json.loads(get(port, "/openstack/latest/vendor_data.json")[1]) == {}
    (asked,) = one.asked
    image = guest.server["image"]["id"]
    assert asked == {
        "path": "/v/?a=b",
        "project-id": guest.project,
        "instance-id": guest.server["id"],
        "image-id": image,
        "user-data": instance_metadata.load(place.api, guest.server["id"]).extra.user_data,
        "hostname": "web-server",
        "metadata": {"role": "web"},
        "boot-roles": "member,reader",
    }
    assert (len(two.asked), two.tokens, USER_DATA != b"") == (1, [None], True)


@pytest.mark.integration
def test_guests_do_not_wait_for_the_service_that_another_guest_waits_for(
    place: MetadataCloud, guest: Guest, tmp_path: Path
) -> None:
    with serving() as slow:
        uncached = "metadata_cache_expiration = 0\n"
        settings = configured(tmp_path, f"{uncached}vendordata_dynamic_targets = slow@http://127.0.0.1:{slow.port}")
        slow.open.clear()
        with serve_metadata(place, guest, settings, workers=1, most_workers=1) as port, ThreadPoolExecutor(3) as pool:
            waiting = [pool.submit(get, port) for _ in range(3)]
            wait_until(lambda: len(slow.asked) == 3)
            assert get(port, "/openstack/latest/meta_data.json")[0] == 200
            assert not any(one.done() for one in waiting)
            slow.open.set()
            assert [one.result()[0] for one in waiting] == [200, 200, 200]


@pytest.mark.parametrize("answer", [("500 Oops", b""), ("404 Not Found", b"{}"), ("200 OK", b"<html>")])
def test_a_bad_answer_is_empty_or_an_error_for_the_guest_as_configured(
    place: MetadataCloud, guest: Guest, tmp_path: Path, answer: tuple[str, bytes]
) -> None:
    with serving(answer=answer) as service:
        api = f"vendordata_dynamic_targets = broken@http://127.0.0.1:{service.port}"
        with serve_metadata(place, guest, configured(tmp_path, api)) as port:
            assert json.loads(get(port)[1]) == {"static": {}, "broken": {}}
        fatal = configured(tmp_path, api + "\nvendordata_dynamic_failure_fatal = true")
        with serve_metadata(place, guest, fatal) as port:
            status, body = get(port)
            assert (status, b"There are no vendor data from broken" in body) == (503, True)
            service.answer = ("200 OK", b"")
            assert json.loads(get(port)[1]) == {"static": {}, "broken": {}}, "an error is not cached"


def test_a_service_gets_a_token_of_the_configured_user(place: MetadataCloud, guest: Guest, tmp_path: Path) -> None:
    with serving() as service, serve_app(place.transport.app) as cloud:
        settings = configured(
            tmp_path,
            f"vendordata_dynamic_targets = v@http://127.0.0.1:{service.port}",
            f"auth_type = password\nauth_url = http://127.0.0.1:{cloud}/identity/v3\nusername = demo\n"
            f"password = {PASSWORD}\nproject_name = demo\nuser_domain_id = default\nproject_domain_id = default",
        )
        with serve_metadata(place, guest, settings) as port:
            assert json.loads(get(port)[1])["v"] == {"role": "web"}
    (token,) = service.tokens
    shown = place.admin.get("/v3/auth/tokens", service="/identity", X_Subject_Token=str(token))["token"]
    assert shown["user"]["name"] == "demo"


def test_the_config_drive_has_the_same_data_after_one_request(
    place: MetadataCloud, guest: Guest, tmp_path: Path
) -> None:
    with serving() as service:
        settings = configured(tmp_path, f"vendordata_dynamic_targets = v@http://127.0.0.1:{service.port}")
        files = config_drive.build_files(
            ServerMetadata(place.api, settings, instance_metadata.load(place.api, guest.server["id"]))
        )
    assert json.loads(files["openstack/latest/vendor_data2.json"]) == {"static": {}, "v": {"role": "web"}}
    assert len(service.asked) == 1


@pytest.mark.parametrize(
    "wrong",
    [
        "vendordata_dynamic_targets = http://no.name",
        "vendordata_dynamic_targets = name@ftp://x",
        "vendordata_dynamic_targets = a@http://x, a@http://y",
        "vendordata_dynamic_targets = static@http://x",
        "vendordata_dynamic_targets = a@http://x\nvendordata_dynamic_read_timeout = 0",
    ],
)
def test_targets_that_cannot_be_used_are_refused_at_start(tmp_path: Path, wrong: str) -> None:
    with pytest.raises(ConfigError, match="vendordata_dynamic"):
        configured(tmp_path, wrong)
