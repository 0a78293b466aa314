"""Options whose values have a syntax of their own: what `kilonova config check` and a starting service say."""

from __future__ import annotations

import io
import json
import logging
import re

import pytest
from cryptography.hazmat.primitives import serialization as pem

from kilonova.agent.hardware import build_topology
from kilonova.agent.settings import AgentSettings
from kilonova.all_in_one import assembly as all_in_one
from kilonova.cmd.cloud.up import _format_notices
from kilonova.cmd.main import main
from kilonova.cmd.support.certificate_generation import generate
from kilonova.conf.applications import DECLARED
from kilonova.conf.load import load
from kilonova.conf.review import review
from kilonova.conf.value_syntax import SYNTAXES, find_syntax
from kilonova.virt.host import HostState
from kilonova.virt.simulated.hardware import Hardware, build_cells

pytestmark = pytest.mark.slow(sample=14)
NUMA = "\n[simulated]\nnuma_cells = 1\nhugepages = 2048:512\npci_devices = gpu:1"
LIBVIRT = "\n[DEFAULT]\ncompute_driver = libvirt.LibvirtDriver"
PAGES = "[DEFAULT]\nreserved_huge_pages = "
GPU = '\ndevice_spec = {"vendor_id": "10de"}'


@pytest.fixture
def check(tmp_path, monkeypatch, capsys):
    """A function that returns the exit code for a file, and its one problem, whose option has no other result."""
    monkeypatch.chdir(tmp_path)

    def check(text):
        (tmp_path / "nova.conf").write_text(text)
        code = main(["config", "check", "-f", "json", "nova.conf"])
        rows = json.loads(capsys.readouterr().out)
        (problem,) = (row for row in rows if row["result"] != "applied")
        assert [row["option"] for row in rows].count(problem["option"]) == 1
        return code, problem

    return check


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"{PAGES}node:0,size:2MB,count:many\nreserved_huge_pages = node:0,size:4,count:1", "count is not a whole"),
        (f"{PAGES}node:0,size:2MB,cont:512", "cont is unknown (did you mean count?)"),
        (f"{PAGES}size:2MB,count:1", "it lacks node"),
        (f"{PAGES}node:0,size:2M,count:1", "size is neither"),
        (f"{PAGES}node:0,size:2MB,count:-1", "count is not a whole"),
        ("[DEFAULT]\nvcpu_pin_set = 4-x", "'4-x' is neither"),
        (f"[DEFAULT]\nvcpu_pin_set = 12-4{LIBVIRT}", "ends before it begins"),
        ("[DEFAULT]\nvcpu_pin_set = 1\n[compute]\ncpu_dedicated_set = 2", "[compute] cpu_dedicated_set replaces it"),
        ("[compute]\ncpu_shared_set = 0-3;5", "[compute] cpu_shared_set cannot be used"),
        (f"[compute]\ncpu_shared_set = 0-3\ncpu_dedicated_set = 3-4{LIBVIRT}", "has 3 too"),
        (f"[compute]\ncpu_dedicated_set = 0-99{NUMA}", "only the CPUs 0-31"),
        ("[compute]\nmax_disk_devices_to_attach = 0", "must not be 0"),
        (f'[pci]\ndevice_spec = {{"vendorid": "10de"}}{GPU}', "vendorid is unknown (did you mean vendor_id?)"),
        (f'[pci]\ndevice_spec = {{"vendor_id":\u00a0"1af4"}}{GPU}', "U+00A0 (no-break space)"),
        (f"[pci]\ndevice_spec ={GPU}", "it is empty"),
        (f'[pci]\ndevice_spec = [{{}}, {{"one_time_use": "yes"}}]{GPU}{LIBVIRT}', "needs [pci] report_in_placement"),
        ('[pci]\nalias = {"name": "a", "vendorid": "1"}\nalias = {}', "did you mean vendor_id?"),
        ("[filter_scheduler]\nenabled_filters = RamFilter", "RamFilter"),
        ("[scheduler]\nrequest_filters = none", "none"),
        ("[DEFAULT]\ncompute_driver = fake.FakeDrivr", "did you mean fake.FakeDriver?"),
        ("[simulated]\nhugepages = 2MB", "KiB:number"),
        ("[simulated]\npci_devices = tpu", "preset:number"),
        ("[simulated]\nfaults = spawn", "is not a fault"),
        ("[simulated]\nfaults = vif@0", "counted from 1"),
        ("[simulated]\nfaults = spawn@5-3", "is not a fault"),
        ("[oslo_messaging_notifications]\ndriver = messagingv3", "is none of"),
        ("[libvirt]\ncpu_mode = custom", "must be set together"),
        (f"[serial_console]\nport_range = 20:10{LIBVIRT}", "ascending"),
        ("[DEFAULT]\ninstance_name_template = %(colour)s", "the server's number"),
        ("[DEFAULT]\npassword_keys = hidden", "32 bytes"),
        ("[DEFAULT]\ntransport_url = rabit://me:hidden@127.0.0.1", "rabbit://"),
        ("[database]\nconnection = oracle://me:hidden@127.0.0.1/a", "oracle is none of"),
        ("[database]\nconnection = mysql+nope://me:hidden@127.0.0.1/a", "mysql.nope"),
        ("[database]\nconnection = sqlite://me:hidden@127.0.0.1/a", "Invalid SQLite URL"),
        ("[database]\nconnection = sqlite:///a.db?timeout=x", "one of its options is invalid"),
        ("[embedded]\nconnection = sqlite:///{name}", "only {service}"),
        ("[embedded]\nprivate_cidr = 10.0.0/8", "an address range"),
        ("[oslo_messaging_notifications]\ndriver = messagingv2", "needs a message broker"),
        ("[DEFAULT]\nreport_interval = 0", "a positive number"),
        ("[neutron]\ntimeout = -1", "a positive number"),
        ("[DEFAULT]\nssl_only = true", "self.pem: no such file"),
    ],
)
def test_a_malformed_value_is_invalid_at_its_own_line(check, text, cause):
    code, problem = check(text)
    assert (code, problem["result"], problem["location"]) == (2, "invalid", "nova.conf:2")
    assert cause in problem["details"]
    assert "hidden" not in problem["details"]


@pytest.mark.parametrize("text", ["[DEFAULT]\ncpu_allocation_ratio = nan", "[metrics]\nweight_multiplier = -inf"])
def test_a_factor_must_be_finite(check, text):
    assert re.fullmatch("nova.conf:2: .* it is not a finite number.", check(text)[1]["details"])


def test_an_entry_that_is_no_dictionary_is_reported_at_its_own_line(check):
    _, problem = check(f"{PAGES}node0\nreserved_huge_pages = node:0,size:4,count:1")
    assert problem["details"].startswith("nova.conf:2: [DEFAULT] reserved_huge_pages cannot be used")


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (f"{PAGES}node:7,size:2MB,count:1\nreserved_huge_pages = node:0,size:4,count:1{NUMA}", "no NUMA cell 7"),
        (f"{PAGES}node:0,size:1GB,count:1{NUMA}", "no pages of 1048576 KiB"),
        (f"{PAGES}node:0,size:2MB,count:513{NUMA}", "more pages than the 512"),
        (f"{PAGES}node:0,size:2MB,count:1\nreserved_huge_pages = node:0,size:2048,count:2{NUMA}", "a later entry"),
        ("[compute]\ncpu_shared_set = 0-3", "[simulated] numa_cells"),
        ("[compute]\ncpu_dedicated_set = 0-99", "[simulated] numa_cells"),
        ("[DEFAULT]\nvcpu_pin_set = 0-99", "32-99, which the host lacks; guests get 0-31"),
        (f'[pci]\ndevice_spec = {{"vendor_id": "1af4"}}{GPU}{NUMA}', "matches no device"),
        ("[metrics]\nweight_setting = a", "weight_setting"),
        ("[metrics]\nweight_setting = cpu.percent=-1, cpu.idle.precent=1", "item 2 is not"),
        ("[neutron]\nendpoint_override = 127.0.0.1:9696", "not a URL"),
        ("[api]\ncompute_link_prefix = compute.test", "not a URL"),
        ("[cors]\nallowed_origin = https://a.test, b.test", "item 2 is not"),
        ("[glance]\nvalid_interfaces = internl", "public, internal or admin"),
        ("[cinder]\ncatalog_info = volumev3::pubilc", "publicURL"),
        ("[quota]\nunified_limits_resource_list = servers, class:VCPU, cores", "item 3 is not"),
        ("[compute]\nimage_type_exclude_list = raw, qcow", "item 2 is not"),
        ("[DEFAULT]\ndefault_ephemeral_format = ext5", "ext4"),
        ("[libvirt]\ncpu_model_extra_flags = pcid ssbd", "a CPU flag"),
        ("[libvirt]\nlive_migration_scheme = tls://", "a transport"),
        ("[libvirt]\nlive_migration_uri = %s/system", "a URI"),
        ("[libvirt]\nrbd_secret_uuid = UUID", "it is not a UUID"),
        ("[http]\nkey_file = key.pem", "without TLS"),
        ("[barbican]\nverify_ssl_path = none.pem", "the missing none.pem"),
    ],
)
def test_a_value_that_cannot_take_effect_causes_a_warning_at_its_own_line(check, text, cause):
    code, problem = check(text)
    assert (code, problem["result"], problem["location"]) == (1, "suspicious", "nova.conf:2")
    assert cause in problem["details"]


def test_an_encrypted_key_is_refused_without_a_prompt(check, tmp_path):
    _, certificate, key = generate(["localhost"])
    form = pem.Encoding.PEM, pem.PrivateFormat.PKCS8, pem.BestAvailableEncryption(b"secret")
    encrypted = pem.load_pem_private_key(key.encode(), None).private_bytes(*form)
    (tmp_path / "both.pem").write_bytes(certificate.encode() + encrypted)
    assert "the key is encrypted" in check("[http]\ncert_file = both.pem")[1]["details"]


def test_a_report_that_cannot_be_written_is_no_warning(cli, monkeypatch):
    with io.TextIOWrapper(io.FileIO("/dev/full", "w"), write_through=True) as full:
        monkeypatch.setattr("sys.stdout", full)
        assert "the disk is full" in cli(["config", "check", "/dev/null"], 2).err


def test_exclusions_are_not_taken_for_an_overlap_on_an_unknown_host(tmp_path):
    (file := tmp_path / "nova.conf").write_text(f"[compute]\ncpu_shared_set = ^0\ncpu_dedicated_set = ^1{LIBVIRT}")
    assert main(["config", "check", str(file)]) == 0


def test_a_malformed_value_stops_only_the_processes_that_use_it(tmp_path):
    (file := tmp_path / "nova.conf").write_text("[DEFAULT]\ninstance_name_template = vm")
    conf = load([file], warn=False)
    assert review(conf, ["api"]).errors
    assert not review(conf, ["scheduler"]).errors


def test_each_syntax_is_that_of_an_option_and_accepts_its_default():
    for row in SYNTAXES:
        assert any(re.fullmatch(row.keys, key) for key in DECLARED), row.keys
    for key, option in DECLARED.items():
        if (syntax := find_syntax(key)) and option.default:
            assert all(map(syntax.is_valid, option.default if isinstance(option.default, list) else [option.default]))


@pytest.mark.parametrize("size", ["2048", "2MB", "2MiB", "2048KB", "2097152B", "16Mb", "2.0MB"])
def test_the_size_of_reserved_pages_may_have_a_unit(tmp_path, size):
    (file := tmp_path / "nova.conf").write_text(f"{PAGES}node:1,size:{size},count:12\nreserved_huge_pages =")
    cells = build_cells(Hardware(cells=2, pages=((2048, 512),)), 4, 8192)
    topology = build_topology(HostState(4, 8192, 1, cells=cells), AgentSettings.from_conf(load([file])))
    assert [[pages.reserved for pages in cell.pages] for cell in topology.cells] == [[0, 0], [0, 12]]


def test_the_terminal_shows_that_the_hypervisors_are_not_ready(caplog):
    class SlowAgent:
        def start(self):
            pass

        def wait_ready(self, _timeout):
            return False

    with caplog.at_level(logging.WARNING):
        all_in_one._start_agent(SlowAgent(), False)
    (line,) = _format_notices(caplog.records, ())
    assert line.startswith("Warning: The hypervisors are not all known after 30 seconds")


def test_an_unsupported_driver_has_one_result(check):
    code, problem = check("[DEFAULT]\ncompute_driver = ironic.IronicDriver")
    assert (code, problem["result"]) == (2, "stops")
