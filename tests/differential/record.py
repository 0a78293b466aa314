"""Runs the cases against the real Nova, and writes the recording. It runs on the controller of Nova's cloud."""

import argparse
import json
import re
import time
from pathlib import Path

from tests.differential import recording
from tests.differential.clouds import connect_to_openstack
from tests.differential.normalize import normalize
from tests.differential.session import NotificationSession, Session
from tests.differential.suites import SUITES, get_cases

PAGE = Path(__file__).parents[2] / "docs/compatibility/nova.md"
RESPONSES = Path(__file__).parents[2] / "build" / "differential"
"""Nova's unchanged responses, with the whole messages: a line for each case in a file for each suite."""


def read_responses(suite):
    file = RESPONSES / f"{suite}.jsonl"
    lines = file.read_text(encoding="utf-8").splitlines() if file.exists() else ()
    return {outcome["key"]: outcome for outcome in map(json.loads, lines)}


def record_suite(suite, cases):
    started = time.monotonic()
    session = (NotificationSession if suite == "notifications" else Session)(connect_to_openstack())
    with (RESPONSES / f"{suite}.jsonl").open("a", encoding="utf-8") as file:
        for case in cases:
            try:
                print(json.dumps({"key": case.key, "label": case.label} | session.run(case)), file=file, flush=True)
            except AssertionError as error:
                error.add_note(f"in the case {case.label}")
                raise
    session.clean()
    print(f"{suite}: {len(cases)} cases in {time.monotonic() - started:.0f} s", flush=True)


def write_recording():
    """Write the newest results of each case, and their number in the manual. Return how many cases have none."""
    earlier, results, missing = recording.load() if recording.FILE.exists() else {}, {}, 0
    for suite in SUITES:
        responses = read_responses(suite)
        for case in get_cases(suite):
            if case.key in responses or case.key in earlier:
                results[case.key] = normalize(responses[case.key]) if case.key in responses else earlier[case.key]
            else:
                missing += 1
    recording.save(results)
    size = f"{len(results):,} cases with {sum(map(len, results.values())):,} requests"
    PAGE.write_text(re.sub(r"[\d,]+ cases with [\d,]+ requests", size, PAGE.read_text("utf-8")), "utf-8")
    return missing


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("pattern", nargs="?", default="", help="only the cases whose `SUITE: LABEL` matches")
    parser.add_argument("--missing", action="store_true", help="only the cases that have no result yet")
    arguments = parser.parse_args()
    RESPONSES.mkdir(parents=True, exist_ok=True)
    chosen = {
        suite: [case for case in get_cases(suite) if re.search(arguments.pattern, f"{suite}: {case.label}")]
        for suite in SUITES
    }
    if not any(chosen.values()):
        parser.error(f"no case matches the pattern. The suites are: {', '.join(SUITES)}")
    for suite, cases in chosen.items():
        done = (
            {*read_responses(suite), *(recording.load() if recording.FILE.exists() else ())}
            if arguments.missing
            else ()
        )
        if cases := [case for case in cases if case.key not in done]:
            record_suite(suite, cases)
    print(f"Wrote {recording.FILE.name}. {write_recording()} cases have no result.")


if __name__ == "__main__":
    main()
