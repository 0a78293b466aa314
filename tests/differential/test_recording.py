"""The recording covers the API, its page is up to date, and a replay finds planted differences."""

from dataclasses import replace

import pytest

from kilonova.api.compute import removed_operations, volumes_boot
from tests.differential import recording
from tests.differential.clouds import start_kilonova
from tests.differential.known_differences import KNOWN, find_unlisted
from tests.differential.known_notification_differences import KNOWN_IN_NOTIFICATIONS
from tests.differential.operation_cases import get_body_schema, get_name, is_in_nova
from tests.differential.record import PAGE
from tests.differential.suites import EXAMPLES, OPERATIONS, SUITES, get_cases
from tests.differential.variants import get_alternatives
from tests.support.manual import list_row_titles

pytestmark = pytest.mark.slow
ALL_EXAMPLES = [example for examples in EXAMPLES.values() for example in examples]


def test_the_recording_has_each_case_and_no_other():
    keys = {case.key for suite in SUITES for case in get_cases(suite)}
    assert keys == set(recording.load()), "run: make test-differential ARGS=--missing"


def test_each_operation_has_an_example():
    elsewhere = {get_name(op) for op in (*removed_operations.OPS, *volumes_boot.OPS)}
    assert set(OPERATIONS) - elsewhere == {example.operation for example in ALL_EXAMPLES}


def _get_field_names(schema):
    for part in get_alternatives(schema):
        for name, member in part.get("properties", {}).items():
            yield name
            yield from _get_field_names(member)
        yield from _get_field_names(part["items"]) if "items" in part else ()


def test_each_field_and_each_query_parameter_is_varied():
    missing = {}
    for name in {example.operation for example in ALL_EXAMPLES}:
        op, examples = OPERATIONS[name], [example for example in ALL_EXAMPLES if example.operation == name]
        declared = {field for version in ("2.1", "2.104") for field in _get_field_names(get_body_schema(op, version))}
        varied = {path[-1] for example in examples for path in example.get_varied_paths() if path}
        declared |= {f"?{param.name}" for param in op.query.params if is_in_nova(param)} if op.query else set()
        varied |= {f"?{param}" for example in examples for param in example.query}
        if declared - varied and name != "GET /servers/detail":  # which shares the query of GET /servers
            missing[name] = declared - varied
    assert missing == {}


def test_the_page_has_the_listed_differences():
    rows = list_row_titles(PAGE, "Compute and metadata APIs")
    assert rows - {"Case"} == {known.title for known in (*KNOWN, *KNOWN_IN_NOTIFICATIONS)}


def _find_paths(cloud, suite, label):
    cases = [case for case in get_cases(suite) if case.label == label][:1]
    assert cases
    return {found.path for found in find_unlisted(recording.replay(cloud, cases))}


@pytest.mark.parametrize(
    ("config", "suite", "label", "path"),
    [
        ("[quota]\nmetadata_items = 0", "create", "POST /servers: server.metadata valid", "status"),
        ("[quota]\nkey_pairs = 99", "quotas", "GET /limits: valid", "body.limits.absolute.maxTotalKeypairs"),
        ("[DEFAULT]\nforce_config_drive = true", "create", "POST /servers: valid", "state.servers.*.config_drive"),
    ],
    ids=["status", "value", "state"],
)
def test_a_difference_planted_with_an_option_is_found(tmp_path, config, suite, label, path):
    with start_kilonova(tmp_path / "cloud", config=config) as cloud:
        assert _find_paths(cloud, suite, label) == {path}


def test_a_missing_header_is_found(tmp_path):
    def send(*arguments):
        status, headers, body = cloud.send(*arguments)
        return status, {name: value for name, value in headers.items() if name != "location"}, body

    with start_kilonova(tmp_path / "cloud") as cloud:
        assert _find_paths(cloud, "create", "POST /servers: valid") == set()
        assert _find_paths(replace(cloud, send=send), "create", "POST /servers: valid") == {"headers.location"}
