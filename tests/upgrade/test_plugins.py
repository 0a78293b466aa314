"""The built-in plug-ins of each release work as plug-ins of another package, and decide as today's do."""

import ast
import shutil
import sys
from dataclasses import replace

import pytest

from kilonova.core import ids
from kilonova.core.scheduling.errors import NoValidHost
from kilonova.core.scheduling.request_spec import Destination, GroupSpec, ImageSpec
from kilonova.scheduler import registry
from kilonova.scheduler.request import SchedulingContext
from kilonova.scheduler.settings import SchedulerSettings
from tests.scheduler.destinations import ask, hosts, scheduler
from tests.scheduler.fake_cloud import Cloud, build_request_spec
from tests.scheduler.host_states import aggregate, request, state
from tests.unit.scheduler.numa_hosts import BUSY, CELLS, GPUS, flavor, gpus, host
from tests.unit.scheduler.plugin_packages import installed
from tools.released import release_names

pytestmark = pytest.mark.integration

KINDS = {"filters": "FILTERS", "weighers": "WEIGHERS", "request_filters": "REQUEST_FILTERS"}


@pytest.fixture(params=release_names())
def settings(request, code_of, tmp_path, monkeypatch):
    """Settings that enable only the plug-ins of a release, which are installed as the package `outside`."""
    source, entries = code_of(request.param) / "kilonova/scheduler", {}
    tables = {
        node.target.id: node.value
        for node in ast.parse((source / "registry.py").read_text()).body
        if isinstance(node, ast.AnnAssign)
    }
    for kind, name in KINDS.items():
        shutil.copytree(source / kind, tmp_path / "outside" / kind)
        rows = tables[name].values if isinstance(tables[name], ast.Dict) else tables[name].elts
        entries[kind] = {f"{row.value.id}_{row.attr}": f"outside.{kind}.{row.value.id}:{row.attr}" for row in rows}
    installed(tmp_path, "outside", {f"kilonova.scheduler.{kind}": rows for kind, rows in entries.items()})
    monkeypatch.syspath_prepend(tmp_path)
    filters, weighers, request_filters = map(tuple, entries.values())
    yield {"enabled_filters": filters, "weight_classes": weighers, "request_filters": request_filters}
    for module in [name for name in sys.modules if name.partition(".")[0] == "outside"]:
        del sys.modules[module]


@pytest.fixture
def place(settings, tmp_path):
    """A function that schedules servers of a new group in several requests, and gives their hosts."""
    cloud = Cloud(tmp_path)
    cloud.add_hosts("a", "b", "c")
    needs_identity = ("project_tags_filter_FILTER",)
    filters = tuple(name for name in settings["enabled_filters"] if name not in needs_identity)
    made = scheduler(cloud, soft_anti_affinity_weight_multiplier=10.0, **settings | {"enabled_filters": filters})

    def schedule(policy, *counts, **rules):
        spec = build_request_spec(group=cloud.add_group(policy, **rules))
        return [row[0] for count in counts for row in hosts(ask(made, spec, *(ids.new_uuid() for _ in range(count))))]

    yield schedule
    cloud.close()


def test_servers_are_scheduled_as_the_policy_of_their_group_says(place):
    assert sorted(place("anti-affinity", 2, 1)) == ["a", "b", "c"]
    assert sorted(place("anti-affinity", 4, 2, max_server_per_host=2)) == ["a", "a", "b", "b", "c", "c"]
    with pytest.raises(NoValidHost) as refusal:
        place("anti-affinity", 3, 1)
    assert "ServerGroupAntiAffinityFilter left none of 3 hosts" in refusal.value.details["explanation"]
    assert len(set(place("affinity", 2, 1))) == 1
    assert sorted(place("soft-anti-affinity", 1, 1, 1)) == ["a", "b", "c"]


AGGREGATES = (
    aggregate(
        "1",
        "a",
        metadata={
            "filter_tenant_id": "other",
            "nectar:filter_tenant_id": "other",
            "instance_type": "large",
            "ssd": "true",
            "max_io_ops_per_host": "20",
            "max_instances_per_host": "1",
            "os_distro": "debian",
            "availability_zone": "north",
            "nectar:project-tags": "preemptible",
        },
    ),
)
STATES = (
    state("a", aggregates=AGGREGATES, num_io_ops=10, num_instances=5, metrics=[{"name": "load", "value": 2}]),
    state("b", service_disabled=True, free_ram_mb=100, num_instances=60, host_ip="198.51.100.1", failed_builds=1),
    host(CELLS, GPUS, num_io_ops=9),
    host(BUSY, supported_instances=(("aarch64", "qemu", "hvm"),)),
)
SETTINGS = SchedulerSettings(
    isolated_hosts=("a",),
    restrict_zones=True,
    metrics_weight_setting=(("load", 1.0),),
    metrics_required=False,
    image_props_weight_multiplier=1.0,
)
AROUND = SchedulingContext(frozenset({"preemptible"}), frozenset({"north"}), alike={"b": {("os_distro", "fedora"): 2}})
REQUESTS = (
    *(
        {"group": GroupSpec(uuid="g", policy=policy), "placed": {"one": "a", "two": "a", "server": "b"}}
        for policy in ("affinity", "anti-affinity", "soft-affinity", "soft-anti-affinity")
    ),
    {"extra_specs": {"aggregate_instance_extra_specs:ssd": "true", "capabilities:free_ram_mb": ">= 1000"}},
    {"image_spec": ImageSpec(id="i", properties={"os_distro": "fedora", "hw_architecture": "x86_64"})},
    {"flavor": flavor(4, cpu_policy="dedicated"), "pci_requests": gpus()},
    {"pci_requests": gpus()},
    {"scheduler_hints": {"same_host": ["one"], "different_host": ["one"]}, "hosts_of": {"one": "a"}},
    {"scheduler_hints": {"build_near_host_ip": ["192.0.2.1"], "query": ['[">=", "$free_ram_mb", 1024]']}},
    {"requested_destination": Destination(cell="cell", allow_cross_cell_move=True), "availability_zone": "north"},
    {"extra_specs": {"hw:virtio_packed_ring": "true", "hw:ephemeral_encryption": "true", "hw:sound_model": "virtio"}},
)


def each_request():
    return [request(aggregates=AGGREGATES, settings=SETTINGS, around=AROUND, **fields) for fields in REQUESTS]


def passing(row):
    checks = map(row.prepare, each_request())
    return [[check is None or check(one).passed for one in STATES] for check in checks]


def test_each_filter_passes_the_hosts_that_todays_passes(settings):
    rows = registry.load_enabled_filters(replace(SETTINGS, **settings))
    assert len(rows) >= 25
    for row in rows:
        assert row.prepare is not registry.FILTERS[row.name].prepare
        assert passing(row) == passing(registry.FILTERS[row.name]), row.name
    assert [row.name for row in rows if all(map(all, passing(row)))] == ["AllHostsFilter"]


def test_each_weigher_gives_todays_weights(settings):
    rows = registry.load_enabled_weighers(replace(SETTINGS, **settings))
    assert len(rows) >= 13
    for row in rows:
        old, new = (
            [one.weigh(asked, STATES) for asked in each_request()] for one in (row, registry.WEIGHERS[row.name])
        )
        assert old == new, row.name
        assert any(old), row.name


def test_each_request_filter_adds_what_todays_adds(settings):
    rows = registry.load_enabled_request_filters(replace(SETTINGS, **settings))[len(registry.REQUEST_FILTERS) :]
    todays = {row.name: row for row in registry.REQUEST_FILTERS}
    assert len(rows) >= 14
    for row in rows:
        assert list(map(row.apply, each_request())) == list(map(todays[row.name].apply, each_request())), row.name
