"""Each benchmark runs to its end at a small size. No figure is checked; `make growth` runs `benchmarks.growth`."""

import subprocess
import sys

import pytest

from tools.distribution import ROOT


@pytest.mark.parametrize(
    ("command", "last_figure"),
    [
        ("cloud --runs 1 --singles 2 --burst 8 --servers 10 --seconds 0.3 --idle 1 --many 50", "hosts 50.rss_mb"),
        ("lifecycle --servers 1 --runs 1", "| live migration |"),
        ("scheduler --hosts 100 --decisions 5", "bytes a host"),
        ("placement --providers 50 --quick --only claims", "| memory after |"),
        ("lab --clouds 3", "the next 32 deleted clouds leave"),
        ("page --hosts 20 --servers 10", "CPU of the cloud with the tab"),
    ],
)
def test_a_benchmark_prints_its_figures(command, last_figure):
    name, *arguments = command.split()
    argv = [sys.executable, "-m", f"benchmarks.{name}", *arguments]
    assert last_figure in subprocess.run(argv, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout
