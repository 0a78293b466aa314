"""The console proxy as a process of its own: it finds the console of a guest whose agent is another process."""

from __future__ import annotations

import pytest
from websockets.sync.client import connect

from tests.deploy.users_and_invariants import DeploymentUsers
from tests.ports import free_port
from tests.support.resources import boot, delete, open_console, token_of


@pytest.mark.full
def test_a_console_is_reached_through_the_proxy(users: DeploymentUsers) -> None:
    port = free_port()
    proxy = users.made.add("consoleproxy", "consoleproxy", "--port", str(port))
    proxy.start()
    server = boot(users.demo)
    token = token_of(open_console(users.demo, server, "vnc", "novnc"))
    proxy.says("ready: ")
    with connect(f"ws://127.0.0.1:{port}/?token={token}", proxy=None) as console:
        assert console.recv(timeout=60) == b"RFB 003.008\n"
    delete(users.demo, server["id"])
    proxy.terminate()
    assert proxy.ends() == 0
    del users.made.processes["consoleproxy"]
