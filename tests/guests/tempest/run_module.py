"""Runs tests of one module of tempest, and prints each result at once as a line of JSON.

For the Python of the suites' environment. Arguments: the module, a regular expression, and tests to leave out.
"""

from __future__ import annotations

import json
import re
import sys
import time
import unittest
from typing import Any

import testtools


def _name(test: str) -> str:
    return test.partition("[")[0]


def main(module: str, regex: str, *left_out: str) -> None:
    """Run them. If the preparation of a class fails or skips, that is the result of all its tests."""
    __import__(module)  # the loader would hide an error
    found = testtools.iterate_tests(unittest.defaultTestLoader.loadTestsFromName(module))
    tests = {name: test for test in found if re.search(regex, name := _name(test.id())) and name not in left_out}
    times = [time.monotonic()]

    def say(test: dict[str, Any]) -> None:
        times.append(time.monotonic())
        parts = [part for name, part in test["details"].items() if name.startswith(("traceback", "reason"))]
        why = "\n".join(part.as_text().strip() for part in reversed(parts))
        whole = re.fullmatch(r"setUpClass \((.+)\)", test["id"])
        for name in [name for name in tests if name.startswith(f"{whole[1]}.")] if whole else [_name(test["id"])]:
            row = {"test": name, "status": test["status"], "seconds": round(times[-1] - times[-2]), "why": why}
            print(json.dumps(row), flush=True)

    results = testtools.ExtendedToStreamDecorator(testtools.StreamToDict(say))
    results.startTestRun()
    unittest.TestSuite(tests.values()).run(results)
    results.stopTestRun()


if __name__ == "__main__":
    main(*sys.argv[1:])
