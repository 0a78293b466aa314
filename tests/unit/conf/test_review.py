"""What becomes of unsupported, harmless and unknown options in each process, and `kilonova config check`."""

from __future__ import annotations

import json
import logging
from pathlib import Path

import pytest

from kilonova.cmd.main import main
from kilonova.cmd.support.certificate_generation import generate
from kilonova.conf.load import ConfigError, load
from kilonova.conf.nova_options import FACTS
from kilonova.conf.review import review
from kilonova.conf.unsupported_options import KEYS, PROCESSES
from kilonova.wsgi.lazy_application import LazyApplication

pytestmark = pytest.mark.slow(sample=10)
LIBVIRT = "[DEFAULT]\ncompute_driver = libvirt.LibvirtDriver\n"
INSTALLERS = Path(__file__).with_name("installers")


@pytest.fixture
def write(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def write(text, name="nova.conf"):
        Path(name).write_text(text)
        return name

    return write


def list_stopped(*files):
    conf = load(files, warn=False)
    return [name for name in PROCESSES if review(conf, [name]).errors]


@pytest.mark.parametrize(
    ("text", "stopped"),
    [
        (f"{LIBVIRT}[libvirt]\nimages_type = lvm", ["agent"]),
        (f"{LIBVIRT}[libvirt]\nimages_type = rbd", []),
        (f"{LIBVIRT}[libvirt]\nimages_type = qcow2", []),
        (f"{LIBVIRT}[libvirt]\nimages_type = raw", []),
        (f"{LIBVIRT}[ephemeral_storage_encryption]\nenabled = true", ["agent"]),
        (f"{LIBVIRT}[libvirt]\ninject_key = true", []),
        (f"{LIBVIRT}[libvirt]\ninject_key = true\ninject_partition = -1", ["agent"]),
        ("[DEFAULT]\ncompute_driver = other.module:make\n[libvirt]\nimages_type = lvm", []),
        ("[DEFAULT]\ncompute_driver = ironic.IronicDriver\nignored_options = compute_driver", ["agent"]),
        ("[DEFAULT]\nrecord = file", ["consoleproxy"]),
        ("[placement_database]\nconnection_parameters = ssl_ca=a.pem", ["placement"]),
        (
            f"{LIBVIRT}record = file\nignored_options = record, libvirt.images_type\n[libvirt]\nimages_type = lvm",
            [],
        ),
        (f"{LIBVIRT}record = file\nignored_options = DEFAULT.record\n[libvirt]\nimages_type = lvm", ["agent"]),
    ],
)
def test_an_unsupported_value_stops_only_the_processes_that_it_concerns(write, text, stopped):
    assert list_stopped(write(text)) == stopped


def test_the_value_that_counts_is_that_of_the_last_file_or_the_environment(write, monkeypatch):
    on, off = write("[DEFAULT]\nrecord = file", "on.conf"), write("[DEFAULT]\nrecord =", "off.conf")
    assert (list_stopped(on, off), list_stopped(off, on)) == ([], ["consoleproxy"])
    monkeypatch.setenv("OS_DEFAULT__RECORD", "file")
    assert review(load(warn=False), PROCESSES).errors[0].startswith("OS_DEFAULT__RECORD: [DEFAULT] record = file")


def test_novas_defaults_stop_nothing(write):
    lines = [LIBVIRT]
    for key in sorted(KEYS):
        if (default := FACTS[key].get("default")) is not None:
            lines.append(
                "[{}]\n{} = ".format(*key.split("."))
                + (",".join(default) if isinstance(default, list) else str(default))
            )
    found = review(load([write("\n".join(lines))], warn=False), PROCESSES)
    assert len(found.findings) == len(lines) > 1
    assert found.errors == []


def test_a_service_exits_with_one_sentence_before_it_connects(write, cli):
    assert cli(["agent", "--config-file", write(f"{LIBVIRT}[libvirt]\nimages_type = lvm\n")], code=1).err == (
        "kilonova: nova.conf:4: [libvirt] images_type = lvm is not supported, because local disks are files or"
        " RBD images; remove it, or add libvirt.images_type to [DEFAULT] ignored_options.\n"
    )


def test_a_wsgi_application_does_not_serve_with_such_a_value(write, monkeypatch, caplog):
    monkeypatch.setenv("KILONOVA_CONFIG", write("[neutron]\ntls_min_version = 1.3\n"))
    statuses = []
    LazyApplication("api", lambda _conf: pytest.fail("built"))({}, lambda status, _: statuses.append(status))
    assert statuses == ["503 Service Unavailable"]
    assert "nova.conf:2: [neutron] tls_min_version = 1.3 is not supported" in caplog.text


def test_harmless_options_share_a_line_and_others_have_their_own(write, caplog):
    text = "[conductor]\nworkers = 4\n[libvirt]\nimages_type = lvm\n[cache]\nenabled = true\n[DEFAULT]\nrecord = file\n"
    with caplog.at_level(logging.INFO):
        review(load([write(text)], warn=False), ["agent"]).log()
    assert caplog.messages == [
        "nova.conf:4: [libvirt] images_type = lvm is not supported, because local disks are files or RBD"
        " images; it would stop an agent with libvirt.",
        "These options have no effect here: [conductor] workers, [cache] enabled, [DEFAULT] record.",
    ]


@pytest.mark.parametrize(
    ("text", "end"),
    [
        ("[quota]\ncoers = 1", "did you mean [quota] cores?"),
        ("[quota]\nkey-pairs = 1", "did you mean [quota] key_pairs?"),
        ("[default]\nmy_ip = 127.0.0.1", "did you mean [DEFAULT] my_ip?"),
        ("[DEFAULT]\nverify_glance_signatures = true", "did you mean [glance] verify_glance_signatures?"),
        ("[oslo_policy]\npolicy_fiel = a", "did you mean [oslo_policy] policy_file?"),
        ("[keystone_authtoken]\npasword = a", "did you mean [keystone_authtoken] password?"),
        ("[oslo_messaging_rabbit]\nrabbit_quorum_queues = 1", "[oslo_messaging_rabbit] rabbit_quorum_queue?"),
        ("[wonderland]\nalice = 1", "[wonderland] alice is unknown and has no effect."),
        ("[DEFAULT]\nquota = 1", "[DEFAULT] quota is unknown and has no effect."),
        ("[debug]\nvalue = 1\n[DEFAULT]\ndebug = true", "[debug] value is unknown and has no effect."),
        ("[DEFAULT]\nignored_options = libvirt.image_type", "did you mean [libvirt] images_type?"),
        ("[api]\ndhcp_domain = local # ours", "includes what looks like a comment."),
        ("[neutron]\ncafile = none.pem", "names none.pem, which is not a readable file."),
        ("[neutron]\ncafile = nova.conf", "names nova.conf, which has no certificate in PEM format."),
    ],
)
def test_a_probable_mistake_is_a_warning_with_its_line(write, text, end):
    (warning,) = review(load([write(text)], warn=False), PROCESSES).warnings
    assert warning.startswith("nova.conf:2: ")
    assert warning.endswith(end)


@pytest.mark.parametrize("name", ["config_source", "config_file", "config_dir"])
def test_a_dollar_sign_in_an_option_of_oslo_config_is_refused(write, name):
    with pytest.raises(ConfigError, match=f"{name} cannot be used"):
        load([write(f"[DEFAULT]\n{name} = $none")])


def test_the_options_of_any_plugin_and_section_for_credentials_are_applied(write):
    text = "[neutron]\nauth_section = login\n[login]\nauth_type = v3token\ntoken = a\n"
    text += "[glance]\nauth_type = admin_token\nendpoint = b"
    assert {finding.result for finding in review(load([write(text)], warn=False), PROCESSES).findings} == {"applied"}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("[neutron]\npassword = top$hidden", "write $$ for a dollar sign"),
        ("[neutron]\nmetadata_proxy_shared_secret = top${hidden.x}", "write $$ for a dollar sign"),
        ("[DEFAULT]\nstate_path = $state_path/a", "refers to itself"),
        ("[DEFAULT]\ndebug = perhaps", "'perhaps'"),
        ("[prometheus]\nconductor_host = no host", "not a valid host"),
        pytest.param(
            f"[DEFAULT]\ndefault_log_levels = a={'9' * 5000}", "is not a logger with a level", id="long level"
        ),
        ('[pci]\ndevice_spec = {"address": {"bus": "a{99999999999999999999}"}}', "not a regular expression"),
        ("[keystone_authtoken]\ninsecure = flase", "'flase'"),
        ("[quota]\ncores = 20 # enough", "a comment needs a line of its own"),
        ("[DEFAULT]\ndefault_log_levels = amqp=LOUD", "is not a logger with a level"),
        ("[oslo_policy]\npolicy_file = none.yaml", "does not exist"),
        ("[api]\nvendordata_jsonfile_path = none.json", "none.json: no such file"),
        ("[filter_scheduler]\nenabled_filters = RamFilter", "RamFilter"),
    ],
)
def test_config_check_gives_the_line_and_cause_of_an_invalid_value(write, cli, text, cause):
    line, _summary = cli(["config", "check", "-q", write(text)], code=2).out.splitlines()
    assert line.startswith("invalid      nova.conf:2: ")
    assert cause in line
    assert "hidden" not in line


def test_config_check_classifies_each_option_for_the_chosen_services(write, capsys):
    file = write("[DEFAULT]\nquota_cores = 1\n[conductor]\nworkers = 1\n[libvirt]\nimages_type = lvm\n")
    assert main(["config", "check", "-f", "json", file]) == 2
    assert [(row["location"], row["option"], row["result"]) for row in json.loads(capsys.readouterr().out)] == [
        ("nova.conf:2", "quota.cores", "applied"),
        ("nova.conf:4", "conductor.workers", "harmless"),
        ("nova.conf:6", "libvirt.images_type", "stops"),
    ]
    assert main(["config", "check", "--service", "api", file]) == 0
    assert main(["config", "check", write("[quota]\ncoers = 1\n")]) == 1


@pytest.mark.parametrize(
    ("installer", "unsupported"),
    [
        ("kolla-ansible", "novncproxy_host novncproxy_port"),
        ("openstack-ansible", ""),
        ("openstack-helm", ""),
        ("devstack", "pointer_model libvirt_disable_apic"),
        ("install-guide", ""),
    ],
)
def test_the_file_of_an_installer_stops_nothing_and_has_no_unknown_option(installer, unsupported, capsys):
    status = main(["config", "check", "-q", "-f", "json", str(INSTALLERS / f"{installer}.conf")])
    rows = json.loads(capsys.readouterr().out)
    of_this_machine = [row for row in rows if "no such file" in row["details"] or "cannot write" in row["details"]]
    assert of_this_machine or status == (1 if unsupported else 0)
    found = [(row["result"], row["option"].partition(".")[2]) for row in rows if row not in of_this_machine]
    assert found == [("unsupported", name) for name in unsupported.split()]


@pytest.mark.parametrize(
    "lines", ["api_servers = http://a,http://b", "api_servers = http://a\nendpoint_override = http://b"]
)
def test_servers_of_glance_that_would_not_be_used_are_unsupported(write, capsys, lines):
    assert main(["config", "check", "-q", write(f"[glance]\n{lines}\n")]) == 1
    assert "Glance has one URL" in capsys.readouterr().out


@pytest.mark.parametrize("key", ["key.pem", "other.pem", ""])
@pytest.mark.parametrize(
    "lines", ["[glance]\ncertfile={}\nkeyfile={}", "[oslo_messaging_rabbit]\nssl_cert_file={}\nssl_key_file={}"]
)
def test_a_client_certificate_needs_its_own_key(write, lines, key):
    for name, text in zip(
        ("cert.pem", "key.pem", "other.pem"), (*generate(["a"])[1:], generate(["b"])[2]), strict=True
    ):
        Path(name).write_text(text)
    warnings = review(load([write(lines.format("cert.pem", key))], warn=False), PROCESSES).warnings
    assert ["no matching, unencrypted private key" in text for text in warnings] == [True] * (key != "key.pem")


@pytest.mark.parametrize(("service", "code"), [("conductor", 2), ("agent", 0)])
def test_config_check_reads_the_fencing_file_of_a_conductor(write, capsys, service, code):
    Path("fencing.yaml").write_text("hosts:\n  - name: h1\n    fence: s3cret\n")
    write("[ha]\nfencing_file = fencing.yaml")
    assert main(["config", "check", "-q", "-f", "json", "--service", service, "nova.conf"]) == code
    output = capsys.readouterr().out
    assert ("fencing.yaml" in output, "s3cret" in output) == (bool(code), False)


def test_config_check_reports_all_mistakes_of_a_file_with_a_byte_order_mark(write, capsys):
    write("""\ufeff[DEFAULT]
transport_url = rabbit://127.0.0.1
log_config_append = missing.ini
[quota]
cores = many
ram = much
[http]
cert_file = nova.conf
[oslo_concurrency]
lock_path = nova.conf/locks
[oslo_messaging_rabbit]
use_queue_manager = true""")
    assert main(["config", "check", "-q", "-f", "json", "nova.conf"]) == 2
    options = [row["option"].partition(".")[2] for row in json.loads(capsys.readouterr().out)]
    assert options == ["cores", "ram", "log_config_append", "cert_file", "lock_path"]
