"""Nova's CPU metrics, computed from the CPU times of a driver."""

from __future__ import annotations

import pytest

from kilonova.agent.cpu_monitor import CpuMonitor
from kilonova.conf.load import ConfigError
from kilonova.virt.cpu_statistics import CpuTimes
from kilonova.virt.driver import GuestFailed


class ScriptedDriver:
    name = "scripted"

    def __init__(self, *results):
        self.results = list(results)

    def cpu_times(self, hosts):
        result = self.results.pop(0)
        if isinstance(result, Exception):
            raise result
        return {"h": result}


def measure_last(*results):
    monitor = CpuMonitor(ScriptedDriver(*results))
    *_, last = [monitor.measure(["h"]) for _ in results]
    return {row["name"]: row["value"] for row in last.list_for_host("h")}


def test_percentages_cover_the_time_since_the_previous_measurement_and_are_rounded_down():
    assert measure_last(CpuTimes(9000, 0, 1000, 0, 800), CpuTimes(9259, 109, 1573, 59, 2000)) == {
        "cpu.frequency": 2000,
        "cpu.user.time": 9259, "cpu.kernel.time": 109, "cpu.idle.time": 1573, "cpu.iowait.time": 59,
        "cpu.user.percent": 25, "cpu.kernel.percent": 10, "cpu.idle.percent": 57, "cpu.iowait.percent": 5,
        "cpu.percent": 42,
    }  # fmt: skip


def test_without_elapsed_cpu_time_the_previous_percentages_remain():
    assert measure_last(CpuTimes(90, 0, 10, 0, 1), CpuTimes(90, 0, 10, 0, 1))["cpu.percent"] == 90


def test_a_counter_that_decreases_gives_no_negative_percentage():
    metrics = measure_last(CpuTimes(0, 0, 10, 50, 1), CpuTimes(10, 0, 20, 40, 1))
    assert (metrics["cpu.iowait.percent"], metrics["cpu.percent"]) == (0, 50)


def test_a_failed_measurement_is_logged_and_reports_nothing(caplog):
    assert measure_last(CpuTimes(1, 1, 1, 1, 1), GuestFailed(reason="no statistics")) == {}
    assert "no statistics" in caplog.text


def test_a_driver_without_cpu_statistics_is_refused():
    class Plain:
        name = "plain"

    with pytest.raises(ConfigError, match="the plain driver has no CPU statistics"):
        CpuMonitor(Plain())
