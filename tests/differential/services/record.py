"""Runs cases against the real services, and writes the recordings. It runs on the controller of their cloud."""

import argparse
import hashlib
import inspect
import json
import re
import sys
import time

from tests.differential.clouds import connect_to_openstack
from tests.differential.services import recording
from tests.differential.services.client import log_in_as_admin
from tests.differential.services.definition import FOLDER, SERVICE_NAMES, get_service
from tests.differential.services.normalize import normalize

RESPONSES = FOLDER.parents[2] / "build" / "differential"
"""The unchanged responses, with the whole messages, in SERVICE/CASE.json."""


def _get_file(service, name):
    return RESPONSES / service.name / f"{name}.json"


def _read_responses(service, name):
    file = _get_file(service, name)
    return json.loads(file.read_text(encoding="utf-8")) if file.exists() else None


def _hash_source(case):
    return hashlib.sha256(inspect.getsource(case).encode()).hexdigest()


def _is_missing(service, name):
    responses = _read_responses(service, name)
    return (
        responses["source"] != _hash_source(service.cases[name])
        if responses
        else name not in recording.load(service.name)
    )


def record_case(cloud, admin_token, service, name):
    """Run a case and keep its responses. Return whether it ended as it should."""
    started = time.monotonic()
    run, error = recording.run_case(cloud, admin_token, service, name)
    print(
        f"{service.name} {name}: {len(run.exchanges)} exchanges in {time.monotonic() - started:.0f} s",
        error,
        flush=True,
    )
    if not error:
        responses = {"source": _hash_source(service.cases[name]), "names": run.names, "exchanges": run.exchanges}
        _get_file(service, name).parent.mkdir(parents=True, exist_ok=True)
        _get_file(service, name).write_text(json.dumps(responses, indent=1), encoding="utf-8")
    return not error


def write_recording(service):
    """Write the newest exchanges of each case, and their number on the service's page."""
    earlier, cases = recording.load(service.name), {}
    for name in service.cases:
        if responses := _read_responses(service, name):
            cases[name] = normalize(service, responses["names"], responses["exchanges"])
        elif name in earlier:
            cases[name] = earlier[name]
    recording.save(service.name, cases)
    size = f"{sum(map(len, cases.values())):,} recorded exchanges"
    if service.page.exists():
        service.page.write_text(re.sub(r"[\d,]+ recorded exchanges", size, service.page.read_text("utf-8")), "utf-8")
    print(f"{service.name}: {size}; {len(service.cases) - len(cases)} cases have none.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pattern", nargs="?", default="", help="only the cases whose `SERVICE CASE` matches")
    parser.add_argument("--missing", action="store_true", help="only the cases that are new, or whose function changed")
    arguments = parser.parse_args()
    chosen = {
        service: names
        for service in map(get_service, SERVICE_NAMES)
        if (names := [name for name in service.cases if re.search(arguments.pattern, f"{service.name} {name}")])
    }
    if not chosen:
        parser.error(f"no case matches the pattern. The services are: {', '.join(SERVICE_NAMES)}")
    cloud, results = connect_to_openstack(), []
    admin_token = log_in_as_admin(cloud)
    for service, names in chosen.items():
        due = [name for name in names if not arguments.missing or _is_missing(service, name)]
        results += [record_case(cloud, admin_token, service, name) for name in due]
        write_recording(service)
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
