"""A running cloud returns to its first start, or to a snapshot."""

from __future__ import annotations

import errno
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from kilonova.all_in_one import database_templates
from tests.scenario.lab_helpers import LAB, lab_cloud, request_server, reset, restore, save, wait_for_builds
from tests.support.cloud import NO_LEFTOVERS, RunningCloud, cloud_fixture, start_cloud
from tests.support.compute_client import login
from tests.support.resources import IMAGE, VOLUME

pytestmark = pytest.mark.slow(sample=7)


running = cloud_fixture()


@pytest.fixture
def main(running: RunningCloud) -> RunningCloud:
    reset(running.admin)
    return running


def _disk_full(*_: Any, **__: Any) -> None:
    raise OSError(errno.ENOSPC, "No space left on device")


@pytest.mark.also_with_threads
def test_a_reset_leaves_what_the_first_start_made_and_tokens_stay_valid(main: RunningCloud) -> None:
    def images() -> set[str]:
        return {one["id"] for one in main.demo.get("/images", service=IMAGE)["images"]}

    first = images()
    request_server(main.demo, "old")
    main.demo.ok("POST", "/volumes", {"volume": {"size": 1}}, service=VOLUME)
    main.admin.ok("DELETE", f"/images/{min(first)}", service=IMAGE)
    main.admin.ok("POST", "/faults", {"fault": {"kind": "driver-error"}}, service=LAB)
    reset(main.admin)
    assert (wait_for_builds(main.demo), main.left(), images()) == ({}, NO_LEFTOVERS, first)
    request_server(login(main.transport, "demo", "demo"), "new")
    assert wait_for_builds(main.demo) == {"new": "ACTIVE"}


@pytest.mark.integration
def test_builds_that_a_snapshot_interrupts_go_on_after_each_restore(main: RunningCloud) -> None:
    main.admin.ok("POST", "/faults", {"fault": {"kind": "server-hold", "server": "held"}}, service=LAB)
    request_server(main.demo, "held")
    request_server(main.demo, "many", min_count=5)
    save(main.admin, "busy")
    for _ in range(2):
        request_server(main.demo, "later")
        restore(main.admin, "busy")
        assert list(wait_for_builds(main.demo).values()) == ["ACTIVE"] * 6
        assert (len(main.left()["ports"]), main.used()["VCPU"]) == (6, 6)


def test_a_restore_brings_back_the_data_of_images_but_no_revoked_token(main: RunningCloud) -> None:
    other = login(main.transport, "demo", "demo")
    image = next((main.directory / "images").iterdir())
    data = image.read_bytes()
    save(main.admin, "images")
    main.admin.ok("DELETE", f"/images/{image.name}", service=IMAGE)
    other.ok("DELETE", "/v3/auth/tokens", service="/identity", X_Subject_Token=other.token)
    restore(main.admin, "images")
    assert (image.read_bytes(), other.status("GET", "/servers")) == (data, 401)


@pytest.mark.integration
def test_requests_during_resets_wait_and_succeed(main: RunningCloud) -> None:
    with ThreadPoolExecutor(3) as pool:
        resets = [pool.submit(reset, main.admin) for _ in range(3)]
        while not all(one.done() for one in resets):
            assert len(main.demo.get("/flavors")["flavors"]) == 7
    assert [one.exception() for one in resets] == [None] * 3


def test_snapshots_are_listed_and_deleted_and_wrong_names_are_refused(main: RunningCloud) -> None:
    save(main.admin, "one")
    assert "one" in [one["name"] for one in main.admin.get("/snapshots", service=LAB)["snapshots"]]
    for status, name in ((409, "one"), (400, "../up"), (400, ""), (400, "line\n")):
        main.admin.refused(status, "POST", "/snapshots", {"snapshot": {"name": name}}, service=LAB)
    main.demo.refused(403, "DELETE", "/snapshots/one", service=LAB)
    main.admin.ok("DELETE", "/snapshots/one", service=LAB, status=204)
    main.admin.refused(404, "DELETE", "/snapshots/..", service=LAB)
    main.admin.refused(404, "POST", "/snapshots/one/restore", service=LAB)


def test_a_damaged_snapshot_or_a_full_disk_changes_nothing(main: RunningCloud, monkeypatch: pytest.MonkeyPatch) -> None:
    save(main.admin, "bad")
    request_server(main.demo, "kept")
    with monkeypatch.context() as patched:
        patched.setattr(shutil, "copyfile", _disk_full)
        assert "no space left" in main.admin.refused(503, "POST", "/snapshots/bad/restore", service=LAB)
    file = main.directory / "snapshots/bad/databases/api.db"
    file.write_bytes(b"x" * file.stat().st_size)
    assert "api.db" in main.admin.refused(409, "POST", "/snapshots/bad/restore", service=LAB)
    assert wait_for_builds(main.demo) == {"kept": "ACTIVE"}


def test_a_cloud_that_could_not_start_again_does_so_later(main: RunningCloud, monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patched:
        patched.setattr(database_templates, "create_missing", _disk_full)
        main.admin.refused(503, "POST", "/clouds", service=LAB)
        main.admin.refused(503, "POST", "/reset", service=LAB)
        assert "No space left" in main.demo.refused(503, "GET", "/servers")
    assert (wait_for_builds(main.demo), list((main.directory / "clouds").iterdir())) == ({}, [])


def test_a_cloud_with_a_database_elsewhere_is_not_reset_but_has_lab_clouds(tmp_path: Path) -> None:
    with start_cloud(tmp_path / "state", config=f"[api_database]\nconnection = sqlite:///{tmp_path}/own.db\n") as main:
        assert "own.db" in main.admin.refused(409, "POST", "/reset", service=LAB)
        main.admin.refused(409, "POST", "/snapshots", {"snapshot": {"name": "a"}}, service=LAB)
        with lab_cloud(main) as extra:
            reset(extra.admin)
