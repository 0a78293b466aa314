"""The cost of large requests grows linearly with their size."""

from urllib.parse import quote

import pytest

from tests.query_cost import count_calls, count_sqlite_steps


@pytest.mark.parametrize("build", [lambda n: {"a": n}, lambda n: n or "a"], ids=["objects", "mixed"])
def test_a_list_of_hints_that_cannot_be_sorted_is_refused_in_linear_time(demo, build):
    def count(size):
        body = {"volume": {"size": 1}, "OS-SCH-HNT:scheduler_hints": {"same_host": [*map(build, range(size))]}}
        assert demo.status("POST", "/volumes", body) == 400
        return count_calls(lambda: demo.status("POST", "/volumes", body))

    assert count(600) < 4.1 * count(150)


def test_a_filter_with_many_entries_reads_the_metadata_once(database, demo):
    def count(size):
        entries = {str(number): str(size) for number in range(size)}
        made, path = demo.make(metadata=entries)["id"], f"/volumes?metadata={quote(str(entries))}"
        assert [volume["id"] for volume in demo.get(path)["volumes"]] == [made]
        return count_sqlite_steps(database, lambda: demo.get(path))

    small = count(64)
    assert count(256) < 5 * small
