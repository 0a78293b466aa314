"""The databases are restored and the hosts are not, so agents know of actions that came after the backup."""

import shutil
import threading

import pytest

from kilonova.sql.sqlite_backup import copy_together
from kilonova.virt.simulated.driver import SimulatedDriver
from kilonova.workflows.engine import step_runner
from tests.support.cloud import NO_LEFTOVERS, start_cloud
from tests.support.resources import act, boot, create, server_gone, wait_for_status
from tests.support.waiting import TIMEOUT, wait_until

pytestmark = pytest.mark.integration
SLOW = "[simulated]\nspawn_delay = 0.01\n"  # so that commands have threads of their own


@pytest.fixture
def hold(monkeypatch):
    """A function that blocks calls of `owner.name` and returns the events "was called" and "may continue"."""

    def held(owner, name, when=lambda *args: True):
        real, called, go_on = getattr(owner, name), threading.Event(), threading.Event()

        def function(*args, **kwargs):
            if when(*args):
                called.set()
                assert go_on.wait(TIMEOUT)
            return real(*args, **kwargs)

        monkeypatch.setattr(owner, name, function)
        return called, go_on

    return held


def back_up(state):
    (state.parent / "backup").mkdir()
    copy_together({path: state.parent / "backup" / path.name for path in state.glob("databases/*.db")}, lambda: None)


def restore(state):
    shutil.rmtree(state / "databases")
    (state.parent / "backup").rename(state / "databases")


def test_a_server_that_was_deleted_after_the_backup_of_its_build_is_deleted_again(tmp_path, hold):
    state = tmp_path / "state"
    spawning, spawn = hold(SimulatedDriver, "start")
    ending, end = hold(step_runner, "_commit_done", lambda _services, run, *_: run.name == "build")
    with start_cloud(state, config=SLOW) as before:
        server = create(before.demo)
        assert spawning.wait(TIMEOUT)
        back_up(state)
        spawn.set()
        assert ending.wait(TIMEOUT)
        before.demo.ok("DELETE", f"/servers/{server}", status=204)  # too late to undo the build
        end.set()
        server_gone(before.demo, server)
    restore(state)
    with start_cloud(state, config=SLOW) as after:
        server_gone(after.demo, server)
        wait_until(lambda: after.left() == NO_LEFTOVERS)


def test_a_reboot_ends_that_a_hard_reboot_has_overridden_after_the_backup(tmp_path, hold):
    state = tmp_path / "state"
    with start_cloud(state, config=SLOW) as before:
        server = boot(before.demo)["id"]
        called, go_on = hold(SimulatedDriver, "power")
        act(before.demo, server, "reboot", {"type": "SOFT"})
        assert called.wait(TIMEOUT)
        back_up(state)
        act(before.demo, server, "reboot", {"type": "HARD"})
        go_on.set()
        wait_for_status(before.demo, server, "ACTIVE")
    restore(state)
    with start_cloud(state, config=SLOW) as after:
        wait_until(lambda: after.demo.get(f"/servers/{server}")["server"]["OS-EXT-STS:task_state"] is None)
        act(after.demo, server, "reboot", {"type": "HARD"}, until="ACTIVE")
