"""Runs OpenStack's API tests of Keystone, Glance, Neutron and Cinder against the embedded services.

Each service gets a new cloud, with the settings of tempest.conf and then of SERVICE.conf. The results are compared
with the section "Tempest" of docs/compatibility/SERVICE.md. The exit code is 1 if a test fails that is not listed
there, or if a listed one passes. Tests may skip themselves, for what is not served.
"""

import argparse
import re
import sys
import tempfile
from collections import Counter
from fnmatch import fnmatchcase
from pathlib import Path

from tests.suites.tempest.__main__ import ROOT, keep_tracebacks, run
from tests.suites.tempest.cloud import cloud
from tests.support.manual import list_row_titles

NAMES = {
    "keystone": r"tempest\.api\.identity\.",
    "glance": r"tempest\.api\.image\.",
    "neutron": r"(tempest\.api\.network|neutron_tempest_plugin\.api)\.",
    "cinder": r"tempest\.api\.volume\.",
}
"""How the names of each service's tests begin. The pages leave this part out."""


def list_patterns(service):
    """Return the patterns of the tests that a service's page lists. A row may have several."""
    titles = list_row_titles(ROOT / f"docs/compatibility/{service}.md", "Tempest")
    return re.findall(r"`([\w.*]+)`", " ".join(titles))


def compare(service, results, patterns):
    """Return a line for each result that differs from the page."""
    lines = []
    for name, result in sorted(results.items()):
        short = re.sub(f"^{NAMES[service]}", "", name)
        listed = next((pattern for pattern in patterns if fnmatchcase(short, pattern)), None)
        if result.status == "fail" and listed is None:
            lines.append(f"{short}: {result}")
        elif result.status == "success" and listed is not None:
            lines.append(f"{short} passes: take {listed} off the page")
    return lines


def run_service(service, regex, processes):
    """Run a service's tests, print a report, and return whether all results are as listed."""
    own_settings = Path(__file__).with_name(f"{service}.conf")
    with tempfile.TemporaryDirectory() as place, cloud(Path(place)) as folder:
        with (folder / "tempest.conf").open("a") as file:
            file.write(own_settings.read_text() if own_settings.exists() else "")
        results = run(folder, f"^(?=.*(?:{regex})){NAMES[service]}", processes)
    keep_tracebacks(results, f"tempest-{service}.txt")
    wrong, counted = compare(service, results, list_patterns(service)), Counter(one.status for one in results.values())
    totals = f"{counted['success']} passed, {counted['fail']} failed, {counted['skip']} skipped"
    print(*wrong, f"{service}: {totals}; {len(wrong)} unexpected", sep="\n", flush=True)
    return bool(counted["success"]) and not wrong


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.suites.tempest.services", description=__doc__)
    parser.add_argument("service", nargs="?", choices=NAMES, help="default: all")
    parser.add_argument("regex", nargs="?", default="", help="part of the names of tests")
    parser.add_argument("--processes", type=int, default=2)
    arguments = parser.parse_args()
    services = [arguments.service] if arguments.service else NAMES
    passed = [run_service(service, arguments.regex, arguments.processes) for service in services]
    return 0 if all(passed) else 1


if __name__ == "__main__":
    sys.exit(main())
