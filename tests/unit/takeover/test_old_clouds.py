"""The recorded Nova with the oddities of old clouds. tests/takeover/test_aging.py does the same with a real one."""

import shutil
from functools import partial
from random import Random

import pytest

from tests.takeover import offline
from tests.takeover.aging import catalogue
from tests.takeover.aging.old_cloud import open_databases
from tests.takeover.aging.recorded_nova import RecordedApi, open_cloud, run_offline
from tests.takeover.aging.seed_run import SeedRun

pytestmark = pytest.mark.slow


def start_run(nova, kilonova, cloud, names, *options):
    import_nova = partial(run_offline, nova, *kilonova.list_import_words(nova, *options))
    return SeedRun(cloud, catalogue.age(cloud, names), RecordedApi(cloud), import_nova)


def check_copy(run, kilonova):
    with open_databases(kilonova.url_of, ("api", *offline.CELLS)) as copy:
        run.check_copy(copy)


@pytest.mark.usefixtures("short_watch")
@pytest.mark.parametrize("seed", range(2))
def test_an_old_cloud_is_imported_and_given_back(seed, nova, kilonova, new_nova, monkeypatch):
    monkeypatch.setattr("kilonova.takeover.importing.last_pass._is_responding", lambda *_: False)
    with open_cloud(nova, Random(seed)) as cloud:
        run = start_run(nova, kilonova, cloud, catalogue.draw(cloud.random), "--placement", nova.file, kilonova.file)
        with run.stage("import"):
            run.copy()
    with run.stage("final"):
        kilonova.pass_comparison()
        run.switch()
        check_copy(run, kilonova)
    with run.stage("export"):
        words = ("export", "nova", "--config-file", kilonova.file, "--into", new_nova.file, *new_nova.cell_options)
        run.check_export(*run_offline(nova, *words, "--placement", kilonova.file, new_nova.file))
    run.require_no_faults()


def test_every_oddity_is_imported_as_it_expects(templates, kilonova):
    """Each round has all the remaining oddities that do not exclude each other."""
    (directory, original), waiting, failed = templates, list(catalogue.list_oddities()), []
    while waiting:
        shutil.rmtree(directory)
        shutil.copytree(original, directory)
        nova = offline.Nova(directory / "nova.conf", offline.locate(directory))
        nova.end_tasks()
        with open_cloud(nova, Random(0)) as cloud:
            run = start_run(nova, kilonova, cloud, waiting)
            assert run.applied, f"No recorded server suits {waiting}."
            with run.stage("import"):
                run.copy()
                check_copy(run, kilonova)
        waiting = [name for name in waiting if name not in dict(run.applied)]
        failed += [run.describe()] if run.faults else []
    assert not failed, "\n".join(failed)
