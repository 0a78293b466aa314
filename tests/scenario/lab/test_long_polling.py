"""Long polling in a `kilonova up` cloud: the first GET after a request already shows its result."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from functools import partial

import pytest

from kilonova.all_in_one import up_process
from kilonova.http.long_polling import TaskWaits
from kilonova.workflows.steps import late_heartbeats
from tests.support import cloud as running_cloud
from tests.support import resources
from tests.support.compute_client import ComputeClient

pytestmark = pytest.mark.integration
_LONGEST = 30.0


@pytest.fixture(scope="module")
def here(tmp_path_factory: pytest.TempPathFactory) -> Iterator[running_cloud.RunningCloud]:
    """A cloud that listens. Tasks take long enough to be seen, and requests wait longer than any task takes."""
    directory = tmp_path_factory.mktemp("waits") / "state"
    config = "[simulated]\n" + "".join(f"{name}_delay = 0.1\n" for name in ("spawn", "destroy", "power", "disk"))
    with pytest.MonkeyPatch.context() as patched:
        patched.setattr(up_process, "TaskWaits", partial(TaskWaits, timeout=_LONGEST))
        with running_cloud.start_cloud(directory, config=config, listen=True) as cloud:
            yield cloud


def waited(here: running_cloud.RunningCloud, key: str) -> list[float]:
    """Return how many seconds each request for a resource waited, and assert that none timed out."""
    found = [re.search(r" time: \S+ waited: (\S+)$", line) for line in here.log(f"/{key}")]
    seconds = [float(one[1]) for one in found if one]
    assert max(seconds) < _LONGEST
    return seconds


def status(client: ComputeClient, server: str) -> str:
    return str(client.get(f"/servers/{server}")["server"]["status"])


def test_a_new_server_is_active_at_the_first_look_stopped_at_the_next_and_then_gone(
    here: running_cloud.RunningCloud,
) -> None:
    server = resources.create(here.demo)
    assert status(here.demo, server) == "ACTIVE"
    resources.act(here.demo, server, "os-stop")
    assert status(here.demo, server) == "SHUTOFF"
    here.demo.ok("DELETE", f"/servers/{server}", status=204)
    assert here.demo.status("GET", f"/servers/{server}") == 404
    assert len(waited(here, server)) == 3


def test_a_server_without_a_host_is_in_error_at_the_first_look(here: running_cloud.RunningCloud, monkeypatch) -> None:
    asked, admit = threading.Event(), TaskWaits.admit  # scheduling has no delay, and could fail before the GET arrives
    monkeypatch.setattr(TaskWaits, "admit", lambda *arguments: asked.set() or admit(*arguments))
    monkeypatch.setattr(late_heartbeats, "wait_for_hosts", lambda *_: asked.wait(_LONGEST) and None)
    giant = here.admin.ok("POST", "/flavors", {"flavor": {"name": "giant", "ram": 64, "vcpus": 1, "disk": 10**5}})
    server = resources.create(here.demo, flavorRef=giant["flavor"]["id"])
    assert status(here.demo, server) == "ERROR"
    assert waited(here, server)


def test_a_volume_is_in_use_at_the_first_look_after_it_was_attached(here: running_cloud.RunningCloud) -> None:
    server, volume = resources.create(here.demo), resources.volume(here.demo)
    assert status(here.demo, server) == "ACTIVE"
    path = f"/servers/{server}/os-volume_attachments"
    here.demo.ok("POST", path, {"volumeAttachment": {"volumeId": volume}})
    assert _volume_status(here.demo, volume) == "in-use"
    here.demo.ok("DELETE", f"{path}/{volume}", status=202)
    assert _volume_status(here.demo, volume) == "available"
    assert waited(here, volume)


def _volume_status(client: ComputeClient, volume: str) -> str:
    return str(client.get(f"/volumes/{volume}", service=resources.VOLUME)["volume"]["status"])
