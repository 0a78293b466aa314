"""Hosts report their CPU load, and the scheduler chooses among them by it."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from kilonova.cmd.main import main
from tests.databases import CloudDatabases
from tests.scenario.scheduler_commands import Command, command, wait_for_decision
from tests.support.cloud import RunningCloud, start_cloud
from tests.support.resources import act, boot
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow(sample=4)
__all__ = ["command"]  # fixtures

CONFIG = """
[DEFAULT]
compute_monitors = cpu.virt_driver
update_resources_interval = 1
[simulated]
vcpus = 2
guest_cpu_load = 100
host_cpu_load = sim-0001:90,sim-0002:30,sim-0003:10
[metrics]
weight_setting = cpu.percent=-1.0
[filter_scheduler]
enabled_filters = ComputeFilter,MetricsFilter
weight_classes = nova.scheduler.weights.metrics.MetricsWeigher
"""


@pytest.fixture
def here(tmp_path, cloud_databases: CloudDatabases, monkeypatch) -> Iterator[RunningCloud]:
    monkeypatch.setattr("kilonova.scheduler.host_cache.CHECK_EVERY", 0.0)
    with start_cloud(tmp_path / "state", cloud_databases, hosts=3, config=CONFIG) as made:
        yield made


@pytest.mark.also_with_threads
def test_servers_go_to_the_host_with_the_least_load_which_follows_running_guests(here, command: Command) -> None:
    def would_choose(host: str) -> bool:
        return f"would choose {host}" in command("simulate", "--flavor", "m1.tiny")[1]

    server = boot(here.admin.at("2.37"), networks="none")
    assert server["OS-EXT-SRV-ATTR:host"] == "sim-0003"
    wait_for_decision(here, server["id"])
    assert "ahead of sim-0002: MetricsWeigher +0.250" in " ".join(command("explain", server["id"])[1].split())
    wait_until(lambda: would_choose("sim-0002"))  # the guest adds 50 percent
    act(here.admin, server["id"], "pause")
    wait_until(lambda: would_choose("sim-0003"))


@pytest.mark.parametrize(
    ("lines", "cause"),
    [
        ("compute_monitors = cpu.virt_driver,numa_mem_bw.virt_driver", "the only monitor is cpu.virt_driver"),
        ("[simulated]\nhost_cpu_load = sim-0001:101", "a load is 0 to 100 percent"),
        ("[simulated]\nhost_cpu_load = sim-0001:-1", "a load is 0 to 100 percent"),
    ],
)
def test_an_unknown_monitor_or_an_impossible_load_is_refused(tmp_path, capsys, lines: str, cause: str) -> None:
    (tmp_path / "nova.conf").write_text(f"[DEFAULT]\n{lines}\n")
    assert main(["config", "check", str(tmp_path / "nova.conf")]) != 0
    assert cause in " ".join(capsys.readouterr().out.split())
