"""A libvirt host for `kilonova doctor`, made of fake bindings and the files of a temporary directory."""

import os
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kilonova.operate.doctor import all_checks
from kilonova.operate.doctor.host import apparmor, apparmor_policy, ceph, initiator
from kilonova.virt.libvirt.host import connection, python_binding
from tests.support.doctor import doctor
from tests.unit.virt.libvirt.fake_cpus import LibvirtError, create_libvirt

NO_SECRET, INVALID_SECRET = 66, 65


@dataclass
class FakeHost:
    """root: stands for `/`. bindings: the installed ones by name. more: XML within `<host>` of the capabilities."""

    root: Path
    libvirt: SimpleNamespace
    bindings: dict = field(default_factory=dict)
    more: str = ""
    has_kvm: bool = True

    def write(self, name, text=""):
        (path := self.root / name).parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        return path

    def run(self, changes="", *options):
        """Return the checks by name. changes: options of `[libvirt]`, and further groups."""
        start = f"[DEFAULT]\ncompute_driver = libvirt.LibvirtDriver\nstate_path = {self.root}/state\n[libvirt]\n"
        return doctor(self.root, [], start + changes, *options)

    def load(self, name):
        if name not in self.bindings:
            raise ImportError(f"no module {name}")
        return self.bindings[name]


@pytest.fixture
def host(tmp_path, monkeypatch):
    """A healthy host with KVM and nothing optional, whose broker and services are not checked."""
    made = FakeHost(tmp_path, create_libvirt("aes"))
    capabilities = made.libvirt.getCapabilities()

    def get_capabilities():
        text = capabilities.replace("<host>", f"<host>{made.more}")
        return text if made.has_kvm else text.replace("<domain type='kvm'/>", "")

    vars(made.libvirt).update(
        getCapabilities=get_capabilities, getLibVersion=lambda: 9_000_000, isAlive=lambda: True, setKeepAlive=Mock()
    )
    made.bindings["libvirt"] = Mock(
        libvirtError=LibvirtError,
        openAuth=Mock(return_value=made.libvirt),
        VIR_ERR_NO_SECRET=NO_SECRET,
        VIR_ERR_INVALID_SECRET=INVALID_SECRET,
    )
    (tmp_path / "state/instances").mkdir(parents=True)
    monkeypatch.setattr(python_binding, "_load", made.load)
    monkeypatch.setattr(connection, "_start_event_loop", lambda: None)
    monkeypatch.setattr(initiator, "_ROOT", tmp_path)
    monkeypatch.setattr(initiator, "os", SimpleNamespace(**vars(os) | {"get_exec_path": list}))
    monkeypatch.setattr(ceph, "_SECRETS", tmp_path / "secrets")
    monkeypatch.setattr(apparmor, "_PROFILES", tmp_path / "apparmor.d")
    monkeypatch.setattr(apparmor_policy, "_KERNEL", tmp_path / "kernel")
    monkeypatch.setattr(all_checks.brokers, "check", lambda *_: None)
    monkeypatch.setattr(all_checks.users, "check", lambda *_: set())
    monkeypatch.setattr(all_checks.endpoints, "check", lambda *_: {})
    return made
