"""A crashed guest, as its owner and an administrator see it."""

from unittest import mock

import pytest

from kilonova.cmd.main import main
from kilonova.cmd.support import cloud_problems
from tests.scenario import scheduler_commands
from tests.scenario.scheduler_commands import SERVICE
from tests.support.cloud import cloud_fixture
from tests.support.resources import act, boot, delete, wait_for_status
from tests.support.waiting import wait_until

here = cloud_fixture(scope="function", each_database=True, hosts=1, config="[prometheus]\nrefresh_interval = 1\n")
command = scheduler_commands.command


def crash(here, server):
    assert main(["guest", server, "crash", "--state-dir", str(here.directory)]) == 0


def list_actions(here, server):
    rows = here.demo.get(f"/servers/{server}/os-instance-actions")["instanceActions"]
    return [(row["action"], row["message"]) for row in rows]


def list_problems_of_up(here):
    def get(service, path):
        if service == "lab":
            return {"faults": []}
        return here.admin.get(path.removeprefix("/v2.1"), **({} if service == "compute" else {"service": SERVICE}))

    with mock.patch.object(cloud_problems, "AdminSession", return_value=mock.Mock(get=get)):
        return cloud_problems.to_rows(cloud_problems.find(here.directory))


def wait_for_metric(here, name, value):
    line = f'kilonova_{name}_servers{{cell="cell1"}} {value:.1f}'.encode()
    wait_until(lambda: line in here.transport.send("GET", "http://127.0.0.1:8774/metrics", {}, None)[2])


@pytest.mark.parametrize("end", ["os-start", "os-stop", "delete"])
def test_a_crash_is_a_problem_until_somebody_acts_on_the_server(here, command, end):
    server = boot(here.demo, name="db")["id"]
    crash(here, server)
    wait_for_status(here.demo, server, "SHUTOFF")
    assert list_actions(here, server)[0] == ("crash", "The guest has crashed.")
    assert "its QEMU process has died" in " ".join(command("story", server)[1].split())
    code, text = command("status", "--findings-timeout=0")
    assert (code, "problem: Guests have crashed: db." in text) == (4, True)
    assert ("crashed", "db") in list_problems_of_up(here)
    wait_for_metric(here, "crashed", 1)
    delete(here.demo, server) if end == "delete" else act(here.demo, server, end)
    wait_for_metric(here, "crashed", 0)
    wait_for_metric(here, "recently_crashed", 1)
    assert command("status", "--findings-timeout=0")[0] == 0


def test_a_protected_server_is_started_again_three_times(here, command):
    server = boot(here.demo)["id"]
    command("ha", "enable", "sim-0001")
    for count in (3, 5, 7):
        crash(here, server)
        wait_until(lambda count=count: len(list_actions(here, server)) == count)
        wait_for_status(here.demo, server, "ACTIVE")
    crash(here, server)
    wait_for_metric(here, "crashed", 1)
    assert "stays off, because it was restarted 3 times" in list_actions(here, server)[0][1]
