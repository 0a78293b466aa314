"""The token with which workflows act as their user: it outlives its expiry, and is written nowhere."""

import logging
from dataclasses import replace

import pytest

from kilonova.core import clock
from kilonova.embedded.identity import tokens
from kilonova.workflows.steps import user_token
from tests.support.cloud import find_files_containing, start_cloud
from tests.support.compute_client import login
from tests.support.resources import IMAGE, act, boot, create, image, wait_for_status
from tests.support.waiting import wait_until

CONFIG = "[oslo_messaging_notifications]\ndriver = log\n[notifications]\nnotification_format = both\n"


@pytest.mark.also_with_threads
def test_tokens_that_expire_in_a_workflow_do_their_work_and_are_in_no_file_or_log(tmp_path, caplog, monkeypatch):
    caplog.set_level(logging.DEBUG)
    opened, open_token, assemble = set(), user_token.get, tokens.find

    def noted(api, run):
        if token := open_token(api, run):
            opened.add(token)
        return token

    def expired_once_opened(identity, secret, *, allow_expired=False):
        if secret in opened and (valid := assemble(identity, secret)):
            identity.cache.put(replace(valid, expires_at=clock.after(-60)), identity.cache.generation)
        return assemble(identity, secret, allow_expired=allow_expired)

    monkeypatch.setattr(user_token, "get", noted)
    monkeypatch.setattr(tokens, "find", expired_once_opened)
    with start_cloud(tmp_path / "state", config=CONFIG) as here:
        first, second = (login(here.transport, "demo", "demo") for _ in range(2))
        root = {"source_type": "image", "uuid": image(first), "destination_type": "volume", "boot_index": 0}
        wait_for_status(here.demo, create(first, block_device_mapping_v2=[root | {"volume_size": 1}]), "ACTIVE")
        act(second, boot(here.demo)["id"], "createImage", {"name": "picture"})
        wait_until(lambda: here.demo.get("/images?name=picture&status=active", service=IMAGE)["images"])
        assert opened == {first.token, second.token}
        assert [user.status("GET", "/servers") for user in (first, second)] == [401, 401]
    assert [(find_files_containing(tmp_path, token), token in caplog.text) for token in opened] == [([], False)] * 2
    assert "instance.snapshot.end" in caplog.text + "".join(here.log())
