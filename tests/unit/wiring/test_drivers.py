"""`[DEFAULT] compute_driver` names a driver of ours, an installed one, or the path of a factory."""

from __future__ import annotations

import sys
from importlib.metadata import EntryPoint, EntryPoints
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from kilonova.conf.load import ConfigError, load
from kilonova.wiring import drivers

NO_SOURCES: Any = None  # no guest is made here


@pytest.fixture
def outside(monkeypatch: pytest.MonkeyPatch) -> None:
    """A package with a factory, which is an entry point as well."""
    module = ModuleType("a_hypervisor")
    module.make = lambda conf, directory, sources: ("made", conf.compute_driver, directory)
    module.number = 3
    module.broken = lambda conf, directory, sources: {"": 0}["libvirt"]
    monkeypatch.setitem(sys.modules, "a_hypervisor", module)
    entry = EntryPoint("tin", "a_hypervisor:make", drivers.ENTRY_POINTS)
    monkeypatch.setattr(drivers, "entry_points", lambda group: EntryPoints([entry]))


def opened(name: str | None, directory: Path) -> Any:
    conf = load([], {} if name is None else {"compute_driver": name})
    return drivers.open_driver(conf, directory, NO_SOURCES)


def test_without_a_choice_hypervisors_are_simulated(tmp_path: Path) -> None:
    driver = opened(None, tmp_path)
    assert driver.name == "simulated"
    driver.close()


@pytest.mark.usefixtures("outside")
@pytest.mark.parametrize("name", ["tin", "a_hypervisor:make", "a_hypervisor.make"])
def test_a_driver_from_outside_is_an_entry_point_or_a_path(tmp_path: Path, name: str) -> None:
    assert opened(name, tmp_path) == ("made", name, tmp_path)


@pytest.mark.usefixtures("outside")
@pytest.mark.parametrize(
    ("name", "why"),
    [
        ("gold", "gold is no driver. There are libvirt.LibvirtDriver, simulated, tin"),
        ("zvm.ZVMDriver", "zvm.ZVMDriver cannot be loaded: .*There are libvirt.LibvirtDriver, simulated, tin"),
        ("libvirt.LibvirtDrivr", "is no driver; did you mean libvirt.LibvirtDriver\\?"),
        ("a_hypervisor:lost", "cannot be loaded: .*lost"),
        ("a_hypervisor:number", "is a int, which makes no driver"),
        ("a_hypervisor:broken", "a_hypervisor:broken failed: KeyError: 'libvirt'"),
    ],
)
def test_an_unknown_driver_is_refused_in_a_sentence(tmp_path: Path, name: str, why: str) -> None:
    with pytest.raises(ConfigError, match=why):
        opened(name, tmp_path)
