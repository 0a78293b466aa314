"""The benchmark that replays a workload trace: its figures on a small trace, and its errors."""

from __future__ import annotations

from pathlib import Path

import pytest

from benchmarks.rebalance.fleet import Fleet
from benchmarks.rebalance.trace import replay
from benchmarks.rebalance.trace_file import TraceInvalid, read_trace

HEADER = "arrive_s,request,cores,memory_gb,lifetime_s\n"


def test_packing_empties_a_host_that_best_fit_leaves_half_used(tmp_path: Path) -> None:
    (tmp_path / "trace.csv").write_text(HEADER + "0,0,1,1,\n0,0,1,1,100\n0,0,1,1,100\n0,0,1,1,\n86400,1,3,1,\n")
    arrivals = read_trace(tmp_path / "trace.csv")
    assert replay(arrivals, Fleet(2, 2, 4096), 43200, 0) == (1, 0.0, 0.0)
    assert replay(arrivals, Fleet(2, 2, 4096), 43200, 1) == pytest.approx((1, 0.25 / 0.65, 0.5 / 0.65))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("a,b\n", "line 1: the header must be"),
        (HEADER, "has no server"),
        (HEADER + "5,0,1,1\n", "line 2: it has 4 fields"),
        (HEADER + "5,0,1,1,\n4,0,1,1,\n", "line 3: arrive_s is 4"),
        (HEADER + "5,0,1.5,1,\n", "line 2: cores is 1.5"),
        (HEADER + "5,0,1,0,\n", "line 2: memory_gb is 0"),
        (HEADER + "5,0,1,1,nan\n", "line 2: lifetime_s is 'nan'"),
        ("\xff", "cannot be read"),
    ],
)
def test_a_bad_trace_is_refused_with_its_line(tmp_path: Path, text: str, message: str) -> None:
    (tmp_path / "trace.csv").write_text(text, encoding="latin-1")
    with pytest.raises(TraceInvalid, match=message):
        read_trace(tmp_path / "trace.csv")
