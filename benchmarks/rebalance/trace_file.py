"""Reads a workload trace: a CSV file, optionally compressed with gzip, with one line for each arriving server."""

from __future__ import annotations

import csv
import gzip
import math
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

COLUMNS = ("arrive_s", "request", "cores", "memory_gb", "lifetime_s")


class TraceInvalid(Exception):
    """A trace file cannot be read, or has a bad line."""


class Arrival(NamedTuple):
    """A server of a trace. Times are in seconds; lifetime is None if it outlives the trace."""

    at: float
    cores: int
    memory_mb: int
    lifetime: float | None


def read_trace(path: Path) -> list[Arrival]:
    """Return the servers of a trace file, in order of arrival. Raises TraceInvalid."""
    try:
        with (gzip.open if path.suffix == ".gz" else open)(path, "rt", encoding="utf-8-sig", newline="") as file:
            return _parse(path, csv.reader(file))
    except (OSError, EOFError, UnicodeError, zlib.error, csv.Error) as error:
        raise TraceInvalid(f"{path} cannot be read: {error}") from error


def _parse(path: Path, rows: Iterable[list[str]]) -> list[Arrival]:
    arrivals: list[Arrival] = []
    for number, row in enumerate(rows, 1):
        try:
            if number == 1 and tuple(row) != COLUMNS:
                raise ValueError(f"the header must be {','.join(COLUMNS)}")
            if number > 1 and row:
                arrivals.append(_parse_row(row, arrivals[-1].at if arrivals else 0.0))
        except ValueError as error:
            raise TraceInvalid(f"{path}, line {number}: {error}") from None
    if not arrivals or arrivals[-1].at == 0:
        raise TraceInvalid(f"{path} has no server that arrives after second 0")
    return arrivals


def _parse_row(row: list[str], earliest: float) -> Arrival:
    if len(row) != len(COLUMNS):
        raise ValueError(f"it has {len(row)} fields instead of {len(COLUMNS)}")
    at, _, cores, memory_gb = (_parse_number(name, text) for name, text in zip(COLUMNS, row[:4], strict=False))
    if at < earliest:
        raise ValueError(f"arrive_s is {row[0]}, which is before the previous line")
    if cores < 1 or not cores.is_integer():
        raise ValueError(f"cores is {row[2]}, but must be a whole number of at least 1")
    if round(memory_gb * 1024) < 1:
        raise ValueError(f"memory_gb is {row[3]}, which is less than 1 MiB")
    return Arrival(at, int(cores), round(memory_gb * 1024), _parse_number(COLUMNS[4], row[4]) if row[4] else None)


def _parse_number(name: str, text: str) -> float:
    try:
        value = float(text)
    except ValueError:
        value = math.nan
    if not 0 <= value < math.inf:
        raise ValueError(f"{name} is {text!r}, but must be a number of at least 0")
    return value
