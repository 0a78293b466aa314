"""That an import creates its own cells, names the next step, and prints a short report."""

import re
import shlex
from pathlib import Path

import pytest

from kilonova.cmd.support import takeover_output
from kilonova.sql import provisioning, urls
from kilonova.takeover import obstacle_kinds
from kilonova.takeover.importing import repairs
from kilonova.takeover.problems import Report
from tests.deploy.temporary_databases import databases
from tests.takeover import offline
from tests.takeover.offline import Kilonova, locate, run

MANUAL = Path(__file__).parents[3] / "docs/deploy/migrating-from-nova.md"


def read_step(kilonova):
    return run("import", "status", "--config-file", kilonova.file).partition("Next: ")[2]


@pytest.mark.integration
@pytest.mark.usefixtures("short_watch")
def test_the_printed_steps_lead_from_no_database_to_the_switch(nova, tmp_path):
    kilonova = Kilonova(tmp_path / "kilonova.conf", locate(tmp_path))
    options = ("--placement", nova.file, kilonova.file)
    assert f"--into {kilonova.file}" in read_step(kilonova)
    kilonova.copy(nova, "--dry-run", *options)
    assert list(tmp_path.glob("*.db")) == []

    kilonova.copy(nova, *options)
    cells = kilonova.sql("api", "SELECT name, database_connection, transport_url FROM cell_mappings ORDER BY name")
    assert cells == [
        ("cell0", kilonova.url_of("cell1_cell0"), "none:///"),
        ("cell1", kilonova.url_of("cell1"), "rabbit://127.0.0.1:9/cell1"),
        ("cell2", kilonova.url_of("cell1_cell2"), "rabbit://127.0.0.1:9/cell1_cell2"),
    ]
    assert "kilonova import compare" in read_step(kilonova)
    kilonova.pass_comparison()
    words = shlex.split(read_step(kilonova).splitlines()[1])
    urls = {option.split("=")[1] + "=URL": option.partition("=")[2] for option in nova.cell_options}
    assert "Kilonova now runs the cloud" in run(*(urls.get(word, word) for word in words[1:]))
    assert re.search("Start the API.* the agent on sim-0001", read_step(kilonova))
    urls = ("--nova", "http://127.0.0.1:9/v2.1", "http://127.0.0.1:9")
    compare = ("import", "compare", "--config-file", nova.file, "--into", kilonova.file, *urls)
    assert "The switch has been made" in run(*compare, code=1)
    run("export", "freeze", "--config-file", kilonova.file)
    assert f"kilonova export nova --config-file {kilonova.file}" in read_step(kilonova)


@pytest.mark.integration
def test_obstacles_of_hosts_do_not_hide_the_switch_of_one_host_at_a_time(busy_nova, kilonova):
    assert {row["kind"] for row in kilonova.copy(busy_nova, code=1)["obstacles"]} == {"rescue", "resize"}
    assert "`kilonova handover start`. For all hosts at once: Follow the remedies" in read_step(kilonova)
    with kilonova.file.open("a") as file:
        file.write("[filter_scheduler]\nenabled_filters = OurOwnFilter\n")
    assert "option" in {row["kind"] for row in kilonova.copy(busy_nova, code=1)["obstacles"]}
    assert read_step(kilonova).startswith("Follow the remedies")


@pytest.mark.integration
@pytest.mark.parametrize(
    "command",
    [
        "handover start --config-file {file}",
        "handover to-kilonova host --config-file {file}",
        "handover to-nova host --config-file {file}",
        "import finish --config-file {file}",
        "import compare --config-file {nova} --into {file} --nova http://127.0.0.1:9/v2.1 http://127.0.0.1:9",
    ],
)
def test_a_later_step_names_the_first_pass_or_the_wrong_file(nova, tmp_path, command):
    ours = Kilonova(tmp_path / "kilonova.conf", locate(tmp_path)).file
    for file, reason in ((ours, "Run `kilonova import nova` first"), (nova.file, "where Kilonova's is expected")):
        assert reason in run(*command.format(file=file, nova=nova.file).split(), code=1)


@pytest.mark.slow
def test_a_file_that_names_novas_cell_creates_nothing(nova, tmp_path):
    kilonova = Kilonova(
        tmp_path / "kilonova.conf", lambda name: nova.url_of("nova") if name == "cell1" else locate(tmp_path)(name)
    )
    for options in (["--dry-run"], []):
        refusal = run(*kilonova.list_import_words(nova, *options), code=1)
        assert f"{nova.url_of('nova')} is a database of Nova" in refusal
    assert list(tmp_path.glob("*.db")) == []


@pytest.mark.full
@pytest.mark.parametrize("kind", ["postgresql", "mariadb"])
def test_an_import_creates_its_databases_on_a_server(nova, tmp_path, kind):
    names = ("api", "cell1", "cell1_cell0", "cell1_cell2")
    with databases(kind, ("other", *names)) as url_of:
        engine = urls.create_engine(urls.parse(url_of("other")), isolation_level="AUTOCOMMIT")
        with engine.connect() as connection:
            for name in names:
                connection.exec_driver_sql(f"DROP DATABASE {urls.parse(url_of(name)).database}")
        engine.dispose()
        kilonova = Kilonova(tmp_path / "kilonova.conf", url_of)
        assert "copy Nova's databases" in read_step(kilonova)
        kilonova.copy(nova, "--dry-run")
        assert not provisioning.exists(url_of("api"))
        kilonova.copy(nova)
        count = "SELECT count(*) FROM instances"
        assert offline.execute(url_of("cell1_cell2"), count) == nova.sql("nova_cell2", count)


def test_the_report_for_10000_servers_fits_on_a_screen(capsys):
    report = Report(warnings=[f"Left out: {number}" for number in range(10_000)])
    for number in range(10_000):
        report.obstacles += [
            kind.of(f"server {number}", "It is odd.") for kind in (obstacle_kinds.TASK, obstacle_kinds.RESCUE)
        ]
        report.repairs.append(repairs.PORT_ADDED.of(f"server {number}", f"port {number}"))
    takeover_output.print_report(report, "table", "The end.")
    text = capsys.readouterr().out
    assert len(text.splitlines()) < 50
    assert f"10000 with the same remedy: {obstacle_kinds.RESCUE.remedy}" in text


def test_the_manual_lists_each_kind_of_obstacle():
    table = MANUAL.read_text().partition("| Kind | Obstacle |")[2].partition("\n\n")[0]
    assert set(re.findall(r"^\| `(\w+)`", table, re.MULTILINE)) == obstacle_kinds.KINDS.keys()


@pytest.mark.slow
def test_a_wrong_file_of_placement_is_named(nova, kilonova):
    printed = run(*kilonova.list_import_words(nova, "--dry-run", "--placement", nova.file, nova.file), code=1)
    assert f"{nova.file} names a database of OpenStack. The second file" in printed
