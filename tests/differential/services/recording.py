"""The recording of a real service's normalized exchanges, by case, and its replay against the embedded service."""

import json
import lzma
import traceback
from functools import cache

from tests.differential.compare import compare_values
from tests.differential.services.client import Run
from tests.differential.services.definition import FOLDER, Difference
from tests.differential.services.normalize import normalize


def _get_file(name):
    return FOLDER / name / "recording.json.xz"


@cache
def load(name):
    return json.loads(lzma.decompress(_get_file(name).read_bytes())) if _get_file(name).exists() else {}


def save(name, cases):
    _get_file(name).write_bytes(lzma.compress(json.dumps(cases, separators=(",", ":")).encode(), preset=9))
    load.cache_clear()


def run_case(cloud, admin_token, service, name):
    """Run a case and remove its resources. Return its Run, and the reason if it did not end as it should."""
    run, error = Run(cloud, service.endpoint, admin_token), ""
    try:
        service.cases[name](run)
    except (AssertionError, LookupError, OSError, TypeError, ValueError):
        error = traceback.format_exc(limit=-3)
    left = run.clean()
    return run, error or (f"could not delete {left}" if left else "")


def replay(cloud, admin_token, service, name):
    """Run a case, and return the differences from its recording."""
    run, error = run_case(cloud, admin_token, service, name)
    recorded, exchanges = load(service.name).get(name, []), normalize(service, run.names, run.exchanges)
    differences = []
    for real, embedded in zip(recorded, exchanges, strict=False):
        key = next((key for key in ("request", "status") if real[key] != embedded[key]), None)
        found = [(key, real[key], embedded[key])] if key else compare_values((), real, embedded)
        differences += [Difference(name, real["request"], *values) for values in found]
    if error or len(recorded) != len(exchanges):
        reason = error or "The case has changed since it was recorded."
        differences.append(Difference(name, reason[-400:], "exchanges", len(recorded), len(exchanges)))
    return differences
