"""A copy of 200 servers in two cells, compared with the Nova that runs them."""

import pytest

from tests.takeover.deployment import SPARE_PORTS, Kilonova, sql
from tests.takeover.fake_servers import STATES, TOTAL


@pytest.fixture
def kilonova(fake_cloud):
    made = Kilonova("copy", placement=True)
    yield made
    made.stop()


def test_only_planted_differences_are_found_and_they_block_the_switch(fake_cloud, kilonova):
    states, named = fake_cloud.count_states(), fake_cloud.named
    assert (set(states), states.total() >= TOTAL) == (STATES, True)
    report = kilonova.copy(code=1)
    assert {row["problem"] for row in report["obstacles"]} == {"It is in rescue.", "Its resize is not confirmed."}
    assert report["written"] == states.total()

    kilonova.start_apis(SPARE_PORTS)
    url = f"http://controller:{SPARE_PORTS[0]}/v2.1/servers/{named['moved']}"
    assert fake_cloud.compute.send("GET", url).status_code == 200
    assert fake_cloud.compute.send("DELETE", url).status_code == 503

    # Nova numbers an image when its metadata is first read. The next pass would then repair a server with an image.
    planted = named["on-volume"]
    for cell in ("cell1", "cell1_cell2"):
        sql(f"UPDATE copy_{cell}.instances SET launch_index = 7, display_description = 'x' WHERE uuid = '{planted}'")
    result = kilonova.compare(code=1)
    assert result["compared"]["server"] == states.total()
    assert {row["subject"] for row in result["unexplained"]} == {f"server {planted}"}
    assert {row["field"] for row in result["unexplained"]} == {
        "server.server.description",
        "server.server.OS-EXT-SRV-ATTR:launch_index",
        "meta_data.json.launch_index",
        "ec2/meta-data/ami-launch-index",
    }

    problems = "\n".join(
        "{subject}: {problem}".format_map(row) for row in kilonova.copy("--final", code=1)["obstacles"]
    )
    assert "host sim-0101: Its nova-compute still listens" in problems
    for expected in ("4 unexplained differences", "Nova: Its API", "Placement: Its API", "It still writes: nova-"):
        assert expected in problems
