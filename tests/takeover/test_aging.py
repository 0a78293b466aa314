"""Old clouds of real Nova go to Kilonova and back.

KILONOVA_TEST_AGING chooses the cases, separated by spaces: a seed (`7`), a range of seeds (`0-99`, the default),
oddities with an optional seed that chooses their servers (`null_zone,no_actions:3`), or `each` for each oddity alone.
"""

import os
import re
from contextlib import closing
from functools import partial
from random import Random

import pytest

from tests.support.relay import Relay
from tests.takeover.aging import catalogue
from tests.takeover.aging.new_nova import NewNova
from tests.takeover.aging.old_cloud import OldCloud
from tests.takeover.aging.real_kilonova import URLS, RealKilonova
from tests.takeover.aging.real_nova import RealNova
from tests.takeover.aging.saved_databases import MariaDb
from tests.takeover.aging.seed_run import SeedRun
from tests.takeover.aging.user_requests import Users
from tests.takeover.deployment import NOVA_PORTS


def list_cases():
    for word in os.environ.get("KILONOVA_TEST_AGING", "0-99").split():
        if seeds := re.fullmatch(r"(\d+)(?:-(\d+))?", word):
            for seed in range(int(seeds[1]), int(seeds[2] or seeds[1]) + 1):
                yield pytest.param(seed, None, id=f"seed-{seed}")
        else:
            for case in catalogue.list_oddities() if word == "each" else [word]:
                names, _, seed = case.partition(":")
                yield pytest.param(int(seed or 0), list(filter(None, names.split(","))), id=case)


@pytest.fixture(scope="module")
def mariadb():
    if os.environ.get("KILONOVA_TEST_COMPUTE") != "nova":
        pytest.skip("This needs Nova with its fake driver: make takeover-aging")
    with closing(MariaDb()) as server:
        yield server


@pytest.fixture(scope="module")
def deployments(mariadb):
    with closing(NewNova(mariadb)) as new_nova:
        yield RealNova(mariadb), RealKilonova(mariadb), new_nova, Users()


def import_without_changes(nova, kilonova, *options):
    before = nova.checksum()
    result = kilonova.run_import("nova", *options)
    assert not before.items() ^ nova.checksum().items(), "the import has changed Nova's databases"
    return result


def start_run(seed, names, nova, kilonova):
    nova.restore()
    cloud = OldCloud(nova.databases, nova.neighbours, Random(seed))
    applied = catalogue.age(cloud, catalogue.draw(cloud.random) if names is None else names)
    assert names is None or len(applied) == len(names), "The oddities exclude each other."
    return SeedRun(cloud, applied, nova, partial(import_without_changes, nova, kilonova))


def compare(run, kilonova, *options):
    """Reach Nova's APIs through relays, whose end stands for the stop that the last pass requires."""
    with Relay("controller", NOVA_PORTS[0]) as api, Relay("controller", NOVA_PORTS[1]) as metadata:
        urls = ("--nova", f"http://127.0.0.1:{api.port}/v2.1", f"http://127.0.0.1:{metadata.port}", *options)
        code, result = kilonova.run_import("compare", *urls)
        assert result["compared"]["server"] >= sum(not server.deleted for server in run.cloud.servers)
        for row in result["unexplained"]:
            run.add_fault("{subject}: {field} is {nova} in Nova, and {kilonova} in Kilonova".format_map(row))
        assert code == bool(result["unexplained"])
        if code:  # the later stages may find more
            kilonova.forget_differences()


def use_kilonova(run, kilonova, users):
    with run.stage("start"):
        kilonova.start_workers(run.cloud.nodes[run.cloud.cell])
    with run.stage("requests"):
        for fault in users.send_requests(run.cloud.servers, run.cloud.random):
            run.add_fault(fault)
    with run.stage("stop"):
        kilonova.await_workflows()
        kilonova.stop()
        for error in kilonova.list_errors():
            run.add_fault(f"a log has a traceback: {error}")


def give_back(run, kilonova, new_nova):
    with run.stage("export"):
        new_nova.reset()
        run.check_export(*kilonova.export(new_nova.file))
    with run.stage("read"):
        read, cells = new_nova.read()["servers"], (kilonova.databases[name] for name in ("cell0", "cell1"))
        existing = {row["uuid"] for cell in cells for row in cell.select("instances", deleted=0)}
        assert read.keys() == existing, f"Nova and Kilonova differ in the servers {read.keys() ^ existing}"


@pytest.mark.parametrize(("seed", "names"), list(list_cases()))
def test_an_old_cloud_is_imported_compared_used_and_given_back(seed, names, deployments, monkeypatch, request):
    monkeypatch.setattr("kilonova.takeover.activity._MARGIN", -0.8)
    monkeypatch.setattr("kilonova.bus.nova_queues.list_listening", lambda *_: [])  # all seeds share one Nova
    nova, kilonova, new_nova, users = deployments
    request.addfinalizer(kilonova.stop)
    kilonova.reset()
    run, before = start_run(seed, names, nova, kilonova), nova.checksum()
    with run.stage("nova"):
        nova.require_shown(run.cloud.servers)
    if nova.checksum() != before:  # Nova heals some rows when it reads them, and the import must not depend on that
        run = start_run(seed, names, nova, kilonova)
    request.addfinalizer(lambda: print("Seconds:", run.seconds))
    with run.stage("import"):
        run.copy()
    with run.stage("compare"):
        kilonova.start_apis()
        compare(run, kilonova, *(("--kilonova", *URLS) if seed % 2 else ()))
    with run.stage("final"):
        run.switch()
        run.check_copy(kilonova.databases)
    use_kilonova(run, kilonova, users)
    give_back(run, kilonova, new_nova)
    run.require_no_faults()
