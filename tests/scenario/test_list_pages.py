"""Limits, markers and sort keys of the lists of volume attachments, flavors and servers without a cell."""

from __future__ import annotations

from datetime import datetime
from pathlib import Path

import msgspec

from kilonova.core.scheduling.request_spec import FlavorSpec, RequestSpec
from kilonova.core.server import ServerExtra
from kilonova.db.queries import build_requests
from kilonova.sql.engine import Database
from tests.support.cloud import RunningCloud, cloud_fixture
from tests.support.resources import boot, volume, wait_for_volume_status
from tests.unit.db.sample_rows import server as stored_server

CONFIG = "[DEFAULT]\nhost = h\nmy_ip = 127.0.0.9\nstate_path = s\nlog_file = l\n[simulated]\nhosts = 7\n"
here = cloud_fixture(config=CONFIG + "[api]\nmax_limit = 2\n")


def test_the_options_that_the_command_overrides_are_reported(here: RunningCloud) -> None:
    names = "[DEFAULT] host, [DEFAULT] my_ip, [DEFAULT] state_path, [DEFAULT] log_file, [simulated] hosts"
    (line,) = here.log("have no effect here")
    assert line.endswith(f"{names}.")


def test_max_limit_bounds_a_page_of_volume_attachments(here: RunningCloud) -> None:
    path = f"/servers/{boot(here.demo, networks=[])['id']}/os-volume_attachments"
    for _ in range(3):
        here.demo.ok("POST", path, {"volumeAttachment": {"volumeId": (disk := volume(here.demo))}})
        wait_for_volume_status(here.demo, disk, "in-use")
    assert [len(here.demo.get(f"{path}?limit={limit}")["volumeAttachments"]) for limit in (0, 1, 3)] == [2, 1, 2]


def test_a_flavor_list_continues_after_a_marker_that_does_not_match(here: RunningCloud) -> None:
    for name, ram in (("za", 900_000), ("zb", 1), ("zc", 900_000), ("zd", 1)):
        flavor = {
            "id": name,
            "name": name,
            "ram": ram,
            "vcpus": 1,
            "disk": 1,
            "os-flavor-access:is_public": name != "zd",
        }
        here.admin.ok("POST", "/flavors", {"flavor": flavor})

    def listed(query: str) -> list[str]:
        return [row["id"] for row in here.demo.get(f"/flavors?minRam=900000&{query}")["flavors"]]

    assert (listed("marker=zb"), listed("marker=zb&sort_dir=desc")) == (["zc"], ["za"])
    here.demo.refused(400, "GET", "/flavors?marker=zd")


def test_servers_without_a_cell_follow_the_sort_keys(here: RunningCloud) -> None:
    admin, flavor = here.admin, FlavorSpec(id=1, flavorid="42", name="f", memory_mb=64, vcpus=1, root_gb=1)
    values = {"project_id": admin.project, "user_id": admin.user, "flavor": msgspec.to_builtins(flavor)}
    waiting = {name: stored_server(name, created_at=datetime(2026, 1, 1), **values) for name in "bca"}
    requests = [build_requests.BuildRequest(server, ServerExtra(), [], []) for server in waiting.values()]
    database = Database(f"sqlite:///{Path(here.directory, 'databases', 'api.db')}")
    with database.write() as connection:
        build_requests.insert(connection, requests, RequestSpec(admin.project, admin.user, flavor))
    database.dispose()

    def listed(query: str) -> str:
        return "".join(row["name"] for row in admin.get(f"/servers?{query}")["servers"])

    assert (listed(""), listed("sort_dir=asc"), listed("sort_key=display_name")) == ("ac", "bc", "cb")
    by_name = "sort_key=display_name&sort_dir=asc"
    assert (listed(by_name), listed(f"{by_name}&marker={waiting['b'].uuid}")) == ("ab", "c")
    assert listed(f"{by_name}&name=c&marker={waiting['a'].uuid}") == "c"
