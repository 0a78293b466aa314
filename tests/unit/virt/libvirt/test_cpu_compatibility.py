"""The comparison of CPUs at startup and before a live migration, with a libvirt that knows four small models."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock
from xml.etree import ElementTree as ET

import pytest

from kilonova.conf.load import ConfigError
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.guest import lifecycle
from kilonova.virt.libvirt.guest.domain_metadata import Record
from kilonova.virt.libvirt.host import cpu_compatibility, resources
from kilonova.virt.libvirt.migration import live
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.live_migration import CannotMigrate
from tests.unit.virt.libvirt.fake_cpus import LibvirtError, create_libvirt, expand, features
from tests.unit.virt.libvirt.sample_domains import HOST, guest


@pytest.fixture(autouse=True)
def binding(monkeypatch):
    for module in (cpu_compatibility, errors):
        monkeypatch.setattr(module, "libvirt", Mock(libvirtError=LibvirtError))


def create_host(*offered, **options):
    libvirt = create_libvirt(*offered)
    return replace(HOST, connection=Mock(get=lambda: libvirt), settings=LibvirtSettings(**options))


def start(models, flags="", **options):
    mode = "custom" if models else "host-model"
    host = create_host(
        "aes", cpu_mode=mode, cpu_models=tuple(models.split()), cpu_model_extra_flags=tuple(flags.split()), **options
    )
    resources.get_identity(host)
    return host


def test_the_name_of_a_model_may_be_in_any_case():
    xml = lifecycle.build_xml(start("oLD"), Record.from_spec(guest({})), ())
    assert ET.fromstring(xml).findtext("cpu/model") == "Old"


@pytest.mark.parametrize(
    ("models", "flags", "reason"),
    [
        ("new", "", r"lacks flags .*\(New\).*: avx2\."),
        ("Old", "+AVX2 aes", r"lacks flags .*: avx2\."),
        ("qemu64", "avx2", r"lacks flags .*: avx2\."),
        ("Old Future", "", "cpu_models has Future"),
        ("", "-typo", "cpu_model_extra_flags has typo"),
    ],
)
def test_an_agent_does_not_start_with_a_cpu_that_its_host_lacks_unless_told_to(models, flags, reason):
    with pytest.raises(ConfigError, match=reason):
        start(models, flags)
    start(models, flags, skip_cpu_compare_at_startup=True)


def test_an_unknown_first_model_is_always_refused():
    with pytest.raises(ConfigError, match="cpu_models has Future"):
        start("Future", skip_cpu_compare_at_startup=True)


@pytest.mark.parametrize(
    ("models", "flags", "options", "warned"),
    [
        ("New", "-avx2 aes", {}, None),
        ("New", "", {"virt_type": "qemu"}, None),
        ("qemu64", "", {}, None),
        ("Watchful", "", {}, "monitor"),
        ("Old", "topoext", {}, "topoext"),
        ("Old New", "", {}, "avx2"),
        ("", "avx2", {}, "avx2"),
    ],
)
def test_an_agent_whose_guests_may_start_is_at_most_warned(caplog, models, flags, options, warned):
    start(models, flags, **options)
    assert [message.rpartition(": ")[2] for message in caplog.messages] == ([warned] if warned else [])


@pytest.fixture
def describe(monkeypatch):
    def call(source, cpu):
        xml = f"<domain type='kvm'><os><type machine='pc'/></os>{cpu}</domain>"
        monkeypatch.setattr(live, "_get_migratable_domain", lambda *_: Mock(XMLDesc=lambda _flags: xml))
        return live.describe(source, "uuid")

    return call


@pytest.fixture
def accepts(monkeypatch):
    """Whether a destination gets past its checks, to the first change."""
    monkeypatch.setattr(live.domains, "find", lambda *_: None)
    monkeypatch.setattr(live.lifecycle, "remove", Mock(side_effect=InterruptedError))

    def call(destination, description):
        with pytest.raises((CannotMigrate, InterruptedError)) as raised:
            live.offer(replace(destination, name="two"), "migration", guest({}), description)
        return raised.type is InterruptedError

    return call


PASSTHROUGH = "<cpu mode='host-passthrough'>{}</cpu>"


@pytest.mark.parametrize(
    "cpu", [PASSTHROUGH.format(""), f"<cpu mode='custom'><model>Old</model>{features(['aes'])}</cpu>"]
)
def test_a_destination_refuses_a_guest_whose_cpu_it_lacks_unless_told_not_to_compare(describe, accepts, cpu):
    description = describe(create_host("aes", "invtsc"), cpu)
    assert accepts(create_host("aes"), description)
    assert accepts(create_host("aes", "avx2"), description)
    assert not accepts(create_host("avx2"), description)
    assert accepts(create_host("avx2", skip_cpu_compare_on_dest=True), description)
    assert not accepts(create_host("avx2"), describe(create_host("aes", skip_cpu_compare_on_dest=True), cpu))


def test_an_equal_amd_host_takes_a_guest_with_topoext_although_kvm_does_not_report_it(describe, accepts):
    description = describe(create_host(), f"<cpu mode='custom'><model>Old</model>{features(['topoext'])}</cpu>")
    assert accepts(create_host(), description)


def test_a_flag_that_the_guest_does_not_get_need_not_be_on_the_destination(describe, accepts):
    cpu = PASSTHROUGH.format("<feature policy='disable' name='aes'/>")
    assert accepts(create_host(), describe(create_host("aes"), cpu))


def test_host_passthrough_migrates_from_and_to_earlier_releases(describe, accepts):
    description = describe(create_host("aes"), PASSTHROUGH.format(""))
    assert expand(description["cpu"]) == {"sse2", "aes"}
    assert describe(create_host(skip_cpu_compare_on_dest=True), PASSTHROUGH.format(""))["cpu"] is None
    del description["host_cpu"]
    assert accepts(create_host(), description | {"cpu": None})
