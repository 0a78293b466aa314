"""Which differences `kilonova import compare` explains and accepts, and how it prints the others."""

import json
import threading
from contextlib import nullcontext
from dataclasses import dataclass
from types import SimpleNamespace
from unittest import mock

import pytest

from kilonova.clients.rest import RemoteUnavailable
from kilonova.cmd.takeover import compare, copier, deployments
from kilonova.core import clock
from kilonova.takeover import records, target
from kilonova.takeover.comparing import differences
from kilonova.takeover.comparing.api_reader import ApiReader
from kilonova.takeover.comparing.comparison import Comparison
from kilonova.takeover.comparing.differences import ABSENT
from kilonova.takeover.importing.repairs import Kind
from kilonova.takeover.problems import Report
from tests.takeover.offline import Nova, run


@dataclass
class Reader:
    """The APIs of a cloud whose servers have nothing but one item of metadata."""

    is_copy: bool
    servers: dict
    version: str = ""
    cache_seconds: float = 0
    compute, metadata_url = SimpleNamespace(url=str), ""

    def identify(self):
        return "2.96", self.is_copy

    def list_servers(self, *, deleted):
        if deleted and not self.is_copy:
            raise RemoteUnavailable(service="compute", reason="HTTP 500")
        return ["gone"] if deleted else list(self.servers)

    def read_collections(self):
        return {} if self.is_copy else {"migration 1": {"migration": {"instance_uuid": "gone"}}}

    def read_server(self, server):
        return {"meta_data.json": {"meta": {f"key-{server}": self.servers.get(server)}}}


@pytest.fixture
def run_compare(tmp_path, monkeypatch):
    def call(count, *options, code):
        readers = [Reader(is_copy, {f"s{n}": is_copy for n in range(count)}) for is_copy in (False, True)]
        monkeypatch.setattr(compare, "_create_reader", lambda urls, *_: readers[urls[0] == "c"])
        urls = ("--nova", "a", "b", "--kilonova", "c", "d")
        return run("import", "compare", "--config-file", file, "--into", file, *urls, *options, code=code)

    file = Nova(tmp_path / "a.conf", lambda name: f"sqlite:///{tmp_path}/{name}").file
    monkeypatch.setattr(ApiReader, "read_server", Reader.read_server)
    monkeypatch.setattr(deployments, "open_copy", lambda _: nullcontext(mock.MagicMock()))
    monkeypatch.setattr(target, "check_api", lambda _: False)
    for owner, name in ((copier, "Copier"), (records, "write_fact"), (records, "read_fact")):
        monkeypatch.setattr(owner, name, mock.MagicMock())
    monkeypatch.setattr("kilonova.wiring.service_users.ServiceUsers", mock.MagicMock())
    return call


@pytest.mark.integration
def test_a_difference_is_accepted_for_the_named_subjects_or_for_all(run_compare):
    options = ("--accept", "*.meta.*", "s0", "server s1", "s9", "--accept", "typo", "-f", "json")
    result = json.loads(run_compare(3, *options, code=1))
    assert [row["subject"] for row in result["unexplained"]] == ["server s2"]
    assert result["warnings"] == ["--accept *.meta.* s9 matches no difference.", "--accept typo matches no difference."]
    assert "Warning" not in run_compare(3, "--accept", "*.meta.*", code=0)


@pytest.mark.integration
def test_similar_differences_are_printed_as_one_group(run_compare):
    printed = run_compare(300, "--accept", "*", "s1*", code=1)
    assert len(printed.splitlines()) < 20
    assert "Unexplained differences: 189. 3 are shown" in printed


@pytest.mark.integration
def test_a_repair_explains_only_its_own_fields_of_its_own_server(run_compare):
    copier.Copier().copy.return_value = Report(
        repairs=[
            Kind("The keys differ.", "*.meta.*").of("", seen_in="server s0"),
            Kind("The name differs.", "*.name").of("", seen_in="server s1"),
        ]
    )
    result = json.loads(run_compare(3, "-f", "json", code=1))
    assert [row["subject"] for row in result["unexplained"]] == ["server s1", "server s2"]
    assert "Repaired: The keys differ." in [row["reason"] for row in result["explained"]]


@pytest.mark.integration
def test_differences_are_listed_by_subject_whichever_is_read_first(monkeypatch):
    nova, copy = (Reader(is_copy, {"s0": is_copy, "s1": is_copy}) for is_copy in (False, True))
    others_are_compared = threading.Event()

    def read_server(reader, server):
        assert server != "s0" or others_are_compared.wait(60)
        return Reader.read_server(reader, server)

    def progress(_step, done, total):
        if done == total - 1:
            others_are_compared.set()
        else:
            others_are_compared.clear()

    monkeypatch.setattr(ApiReader, "read_server", read_server)
    monkeypatch.setattr(records, "write_fact", mock.MagicMock())
    result = Comparison(nova, copy, [], 4, progress).run(mock.MagicMock(), Report, "")
    assert [row.subject for row in result.unexplained] == ["server s0", "server s1"]


@pytest.mark.integration
@pytest.mark.parametrize(("expiration", "differences"), [(15, 0), (600, 1)])
def test_metadata_that_differs_is_read_again_after_a_short_cache_has_expired(monkeypatch, expiration, differences):
    nova, copy = Reader(False, {"s": "cached"}, cache_seconds=expiration), Reader(True, {"s": "new"})
    monkeypatch.setattr(ApiReader, "read_server", Reader.read_server)
    monkeypatch.setattr(records, "write_fact", mock.MagicMock())
    monkeypatch.setattr(clock, "sleep", lambda seconds: seconds >= 15 and nova.servers.update(s="new"))
    result = Comparison(nova, copy, [], 1, lambda *_: None).run(mock.MagicMock(), Report, "")
    assert len(result.unexplained) == differences


def test_a_list_goes_on_after_a_server_that_nova_refuses_as_a_marker():
    def request(_method, path, **_):
        marker = path.partition("marker=")[2]
        rows = [{"id": name} for name in "abcdef" if name > marker][:3]
        return SimpleNamespace(status=400 if marker in ("c", "f") else 200, body={"servers": rows})

    compute = SimpleNamespace(
        request=request, get=lambda path, **_: request("GET", path).body, expect=lambda response, _: response.body
    )
    assert "".join(ApiReader(compute, "", None, "").list_servers(deleted=False)) == "abcdef"


LINK, OTHER_LINK = {"vif_id": "a"}, {"vif_id": "b"}
DISKS = [{"bus": "pci", "address": address, "tags": [tag]} for address, tag in (("2", "a"), ("1", "b"))]


@pytest.mark.parametrize(
    ("field", "nova", "kilonova", "expected"),
    [
        ("server.server.config_drive", None, "", True),
        ("server.server.config_drive", "1", "True", True),
        ("server.server.config_drive", "True", "", False),
        ("server.server.name", None, "web", False),
        ("server.server.metadata.a", None, ABSENT, False),
        ("events.instanceAction.events.details", "x" * 300, "x" * 255, True),
        ("events.instanceAction.events.hostId", "a", "b", False),
        ("network_data.json.links", [LINK], [LINK, OTHER_LINK], True),
        ("network_data.json.links", [LINK, OTHER_LINK], [LINK], False),
        ("network_data.json.networks.ip_address", "10.0.0.1", "10.0.0.2", False),
        (
            "meta_data.json.devices",
            DISKS,
            [row | {"bus": "none", "address": "none", "path": "/dev/vdb"} for row in DISKS],
            True,
        ),
    ],
)
def test_only_harmless_differences_of_old_rows_are_explained(field, nova, kilonova, expected):
    found = list(differences.compare("server", field, nova, kilonova))
    assert found
    assert all(map(differences.explain, found)) == expected
