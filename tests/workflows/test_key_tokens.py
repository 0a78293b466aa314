"""An agent gets the user's token only for a guest with keys, and does not keep it."""

import pytest

from kilonova.agent.key_checks import KeyChecks
from kilonova.compute.servers import key_access
from kilonova.core import context
from tests.workflows.cloud import TOKEN
from tests.workflows.scenarios import boot
from tests.workflows.stored_passwords import finish


@pytest.mark.parametrize("signed", [False, True])
def test_the_token_reaches_the_agent_only_for_a_guest_that_needs_it(cloud, monkeypatch, signed):
    seen = []

    def prepare(_self, _driver, request):
        seen.append((context.current().auth_token, request.ticket.user_token))
        return request

    monkeypatch.setattr(KeyChecks, "prepare", prepare)
    monkeypatch.setattr("kilonova.compute.servers.create._needs_token", lambda *_: True)
    monkeypatch.setattr(key_access, "is_signed", lambda _: signed)
    boot(cloud)
    assert finish(cloud).vm_state == "active"
    assert seen[0] == (TOKEN if signed else None, None)
    assert [path.name for path in cloud.folder.glob("agent*") if TOKEN.encode() in path.read_bytes()] == []
