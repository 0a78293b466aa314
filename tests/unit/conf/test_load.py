"""Loading Nova's options from configuration files, including misspelt options and invalid values."""

from __future__ import annotations

import socket
from pathlib import Path

import pytest
from oslo_config import cfg

from kilonova.conf.load import APPLICATIONS, COMPUTE, ConfigError, load
from kilonova.conf.nova_options import GENERATED
from kilonova.virt.libvirt.privileged import as_root

pytestmark = pytest.mark.slow(sample=2)


def conf_file(tmp_path: Path, text: str, name: str = "kilonova.conf") -> Path:
    path = tmp_path / name
    path.write_text(text)
    return path


def test_defaults_then_files_in_order_then_overrides(tmp_path: Path) -> None:
    first = conf_file(tmp_path, "[quota]\ninstances = 1\ncores = 2\nram = 3\n", "a.conf")
    second = conf_file(tmp_path, "[quota]\ncores = 20\nram = 30\n", "b.conf")
    conf = load([first, second], {"quota.ram": 300})
    assert (conf.quota.instances, conf.quota.cores, conf.quota.ram, conf.quota.key_pairs) == (1, 20, 300, 100)


def test_what_depends_on_the_host_is_filled_in_and_can_be_set() -> None:
    conf = load()
    assert conf.host == socket.gethostname()
    assert socket.inet_aton(conf.my_ip)
    assert load(overrides={"host": "h1", "my_ip": "192.0.2.1"}).host == "h1"


def test_two_configurations_know_nothing_of_each_other() -> None:
    one, other = load(overrides={"quota.instances": 1}), load()
    assert (one.quota.instances, other.quota.instances) == (1, 10)
    assert "quota" not in cfg.CONF


def test_placement_has_its_own_meaning_of_the_group_placement() -> None:
    conf = load(application="placement")
    assert conf.placement.allocation_conflict_retry_count == 10
    assert "endpoint_override" not in conf.placement


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ("[quota]\ninstances = ten\n", r"kilonova.conf:2: \[quota\] instances cannot be used: 'ten' is not a whole"),
        ("[quota]\ninstances = -2\n", r"\[quota\] instances cannot be used: .*-1"),
        ("[api]\nenable_instance_password = perhaps\n", r"\[api\] enable_instance_password"),
        ("quota\n", "kilonova.conf:1: an option needs a line with its group"),
    ],
)
def test_a_bad_value_is_refused_at_once_in_one_sentence(tmp_path: Path, text: str, words: str) -> None:
    with pytest.raises(ConfigError, match=words) as caught:
        load([conf_file(tmp_path, text)])
    assert "\n" not in str(caught.value)
    assert "LocationInfo" not in str(caught.value)


def test_a_missing_file_and_a_bad_override_are_refused(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"none\.conf"):
        load([tmp_path / "none.conf"])
    with pytest.raises(ConfigError, match="instances cannot be 'x'"):
        load(overrides={"quota.instances": "x"})
    with pytest.raises(ConfigError, match="nothing"):
        load(overrides={"nothing": 1})


@pytest.mark.parametrize("path", ["/a/$x", "/a/${x}/$$", "/a/\\$x"])
def test_an_override_is_taken_literally(path):
    conf = load(overrides={"state_path": path})
    assert (conf.state_path, conf.instances_path) == (path, f"{path}/instances")


@pytest.mark.parametrize("name", ["fake.FakeDriver", "fake.FakeDriverWithoutFakeNodes"])
def test_novas_fake_driver_is_the_simulated_one(tmp_path, name):
    assert load([conf_file(tmp_path, f"[DEFAULT]\ncompute_driver = {name}\n")]).compute_driver == "simulated"


@pytest.mark.parametrize("line", ["  password = hidden", "\t# hidden"])
def test_an_indented_line_is_not_silently_added_to_the_value_above(tmp_path, line):
    with pytest.raises(
        ConfigError, match=r"conf:3: the line is indented, so it would be part of the value of username.$"
    ):
        load([conf_file(tmp_path, f"[neutron]\nusername = nova\n{line}\n")])


def test_a_value_may_have_several_lines(tmp_path):
    assert load([conf_file(tmp_path, '[pci]\nalias = {"name":\n  "a"}\n')]).pci.alias == ['{"name":\n"a"}']


def test_a_file_is_utf8_in_every_locale_except_for_privsep(tmp_path, monkeypatch):
    file = conf_file(tmp_path, "[DEFAULT]\nstate_path = é\n")
    monkeypatch.setattr("locale.getpreferredencoding", lambda _: "ascii")
    assert load([file]).state_path == "é"
    with pytest.raises(ConfigError, match=r"conf:2: the locale's encoding"):
        as_root.enable_helper([str(file)])


def test_a_directory_is_no_file(tmp_path):
    with pytest.raises(ConfigError, match="is a directory"):
        load([tmp_path])


@pytest.mark.parametrize("name", ["report-only", "REPORT_ONLY", "reportonly"])
def test_a_misspelt_option_of_reconcilers_is_refused(tmp_path, name):
    with pytest.raises(ConfigError, match=f"has no option {name}, only max_affected_servers and report_only"):
        load([conf_file(tmp_path, f"[Reconcilers]\n{name} = true\n")])


def test_warnings_match_names_as_the_parser_does(tmp_path, caplog):
    conf = load([conf_file(tmp_path, "[Quota]\ncores = 7\nkey-pairs = 7\n")])
    assert (conf.quota.cores, conf.quota.key_pairs) == (7, 100)
    assert ["conf:3: [quota] key-pairs is unknown" in message for message in caplog.messages] == [True]


@pytest.mark.parametrize("encoding", ["latin-1", "utf-16"])
def test_a_file_in_another_encoding_is_named(tmp_path, encoding):
    (tmp_path / "other.conf").write_text("# café\n[quota]\ncores = 7\n", encoding=encoding)
    with pytest.raises(ConfigError, match=r"other\.conf:1: save the file as UTF-8"):
        load([tmp_path / "other.conf"])


@pytest.mark.parametrize("line", [" password_keys = hidden", "password_keys hidden", "= it's hidden"])
def test_a_line_that_cannot_be_parsed_is_not_quoted(tmp_path, line):
    with pytest.raises(ConfigError, match=r"kilonova\.conf:2") as refusal:
        load([conf_file(tmp_path, f"[DEFAULT]\n{line}\n")])
    assert "hidden" not in str(refusal.value)


# Options of ours that Nova's own list does not have: Kilonova's.
OURS = {
    ("DEFAULT", "ignored_options"), ("DEFAULT", "restrict_zones"), ("DEFAULT", "broker_outage_grace_period"),
    ("DEFAULT", "sqlite_synchronous"), ("DEFAULT", "password_keys"), ("api", "page"),
    ("scheduler", "decisions_kept"), ("scheduler", "decisions_kept_seconds"),
    ("scheduler", "log_hosts"), ("scheduler", "request_filters"), ("filter_scheduler", "project_tags_allowed"),
    *(("console", f"max_connections{each}") for each in ("", "_per_project", "_per_token")),
    *(("manila", name) for name in ("service_type", "service_name", "valid_interfaces", "region_name")),
    ("manila", "endpoint_override"),
}  # fmt: skip


OUR_GROUPS = {
    "archive",
    "reconcilers",
    "ha",
    "rebalance",
    "move_batches",
    "simulated",
    "takeover",
    "tracing",
    "embedded",
    "prometheus",
    "http",
    "application_credential",
}  # the last is Keystone's


def test_every_declared_option_of_compute_has_novas_name() -> None:
    declared = {(group, option.dest) for group, options in COMPUTE.items() for option in options}
    declared = {row for row in declared if row[0] not in OUR_GROUPS}
    assert declared - {tuple(key.split(".")) for key in GENERATED} - OURS == set(), (
        "Nova has no such option: add it to OURS if it is ours"
    )


@pytest.mark.parametrize("application", sorted(APPLICATIONS))
def test_every_option_says_what_it_is_for(application: str) -> None:
    for group, options in APPLICATIONS[application].items():
        for option in options:
            assert option.help, f"[{group}] {option.name}"
            assert option.help.endswith("."), f"[{group}] {option.name}"
