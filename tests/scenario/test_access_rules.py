"""The access rules of an application credential limit its requests to every service."""

from __future__ import annotations

import itertools
import re
from dataclasses import replace

from kilonova.embedded.identity.access_rules import _matches
from tests.support.cloud import start_cloud
from tests.support.resources import IDENTITY, IMAGE, VOLUME, image


def test_a_credential_makes_only_the_requests_of_its_rules(tmp_path):
    rules = [
        {"service": "compute", "method": "GET", "path": "/v2.1/flavors/{id}"},
        {"service": "compute", "method": "GET", "path": "/compute/v2.1/images/**"},
        {"service": "block-storage", "method": "POST", "path": "/v3/volumes"},
        {"service": "identity", "method": "GET", "path": "/v3/regions"},
        {"service": "network", "method": "GET", "path": "/v2/images"},
    ]
    with start_cloud(tmp_path / "cloud") as cloud:
        demo = cloud.demo
        path, body = f"/users/{demo.user}/application_credentials", {"name": "few", "access_rules": rules}
        made = demo.ok("POST", path, {"application_credential": body}, service=IDENTITY)["application_credential"]
        secret = {"id": made["id"], "secret": made["secret"]}
        login = {"auth": {"identity": {"methods": ["application_credential"], "application_credential": secret}}}
        limited = replace(
            demo, token=demo.request("POST", "/auth/tokens", login, service=IDENTITY).headers["x-subject-token"]
        )
        assert [limited.request("GET", path).status for path in ("/flavors/42", "/flavors", "/flavors/42/x")] == [
            200,
            401,
            401,
        ]
        assert limited.request("DELETE", "/flavors/42").status == 401
        assert limited.request("GET", "/images", service=IMAGE).status == 401
        assert [limited.request("GET", path, service=IDENTITY).status for path in ("/regions", "/limits")] == [200, 401]
        # These services ask the image service for the user.
        assert limited.request("GET", f"/images/{image(demo)}", version="2.1").status == 200
        volume = {"volume": {"size": 1, "imageRef": image(demo)}}
        assert limited.request("POST", "/volumes", volume, service=VOLUME).status == 202


def test_paths_match_as_the_regular_expressions_of_keystonemiddleware_do():
    parts = {"a": "a", "/": "/", "{x}": "[^/]+", "*a": "[^/]+a", "**/": ".*/", "/**": "/.*"}
    paths = ["".join(path) for size in range(5) for path in itertools.product("ab/", repeat=size)]
    for chosen in itertools.product(parts, repeat=3):
        pattern, expression = "".join(chosen), re.compile("".join(parts[part] for part in chosen))
        if "***" not in pattern:
            assert [_matches(pattern, path) for path in paths] == [bool(expression.fullmatch(path)) for path in paths]
    assert not _matches("/" + "**a" * 70 + "b", "/" + "a" * 8000)
