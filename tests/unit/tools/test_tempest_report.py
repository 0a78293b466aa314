"""The report of tempest's results names what differs from the document, in both directions."""

from __future__ import annotations

from tests.suites.tempest.__main__ import DOCUMENT, Result, by_test, compare, exceptions

GOOD, BAD = Result("success", ""), Result("fail", "Traceback\nDetails: no")
PREFIX = "tempest.api.compute."


def test_a_test_that_does_not_pass_has_to_be_in_the_document_and_no_other() -> None:
    results = {PREFIX + name: result for name, result in {"a.T.x": BAD, "a.T.y": GOOD, "b.T.x": BAD}.items()}
    assert compare(results, ["a.T.*"]) == [
        "a.T.y passes: take a.T.* out of the document",
        "b.T.x: fail: Details: no",
    ]
    assert compare(results, ["a.T.x", "b.*"]) == []


def test_tests_of_a_class_that_was_not_prepared_have_its_result() -> None:
    found = by_test(["a.T.x", "a.T.y", "b.T.x"], {"setUpClass (a.T)": BAD, "b.T.x": GOOD})
    assert found == {"a.T.x": BAD, "a.T.y": BAD, "b.T.x": GOOD}


def test_the_document_has_a_reason_for_each_exception() -> None:
    text = DOCUMENT.read_text(encoding="utf-8")
    listed = [(run, name) for run in ("simulated", "qemu", "openstack", "shared") for name in exceptions(text, run)]
    runs = [run for line in text.splitlines() if line.startswith("| `") for run in line.split("|")[2].split(",")]
    assert len(listed) == len(set(listed)) == len(runs) > 0
