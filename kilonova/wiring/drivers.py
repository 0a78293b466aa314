"""Loading of the hypervisor driver that `[DEFAULT] compute_driver` names.

The option names a built-in driver, an entry point in the group `kilonova.drivers`, or the import path of a factory. A
factory takes the configuration, a directory for the driver's state and the agent's `Sources`, and returns the driver.
"""

from __future__ import annotations

import difflib
import logging
from collections.abc import Callable, Mapping
from importlib import import_module
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any, Final

from kilonova.conf.load import DRIVER_ALIASES, ConfigError
from kilonova.core import public_api
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import Driver, Sources

Factory = Callable[[Any, Path, Sources], Driver]

LOG = logging.getLogger(__name__)

LIBVIRT: Final = "libvirt.LibvirtDriver"
ENTRY_POINTS: Final = public_api.DRIVERS


def _create_simulated(conf: Any, directory: Path, sources: Sources) -> Driver:
    from kilonova.virt.simulated.driver import SimulatedDriver
    from kilonova.virt.simulated.settings import SimulatedSettings

    return SimulatedDriver(str(directory / "guests.db"), settings=SimulatedSettings.from_conf(conf), sources=sources)


def _create_libvirt(conf: Any, directory: Path, sources: Sources) -> Driver:
    """Create the libvirt driver for this host's system libvirtd."""
    from kilonova.virt.libvirt.driver import LibvirtDriver
    from kilonova.virt.libvirt.host import compute_id
    from kilonova.wiring import libvirt_host

    compute_id.load(conf.host, directory, conf.config_file or ())
    return LibvirtDriver([libvirt_host.connect_for_changes(conf, directory, sources)])


BUILTIN_DRIVERS: Final[Mapping[str, Factory]] = {
    "simulated": _create_simulated,
    LIBVIRT: _create_libvirt,
}


def open_driver(conf: Any, directory: Path, sources: Sources) -> Driver:
    """Create the configured driver. Raises ConfigError if it is unknown or cannot be loaded or opened."""
    name = conf.compute_driver or "simulated"
    factory = find_factory(name)
    try:
        return factory(conf, directory, sources)
    except KilonovaError:
        raise
    except Exception as error:
        LOG.debug("The driver's factory failed", exc_info=True)
        raise ConfigError(f"[DEFAULT] compute_driver = {name} failed: {type(error).__name__}: {error}") from error


def find_factory(name: str) -> Factory:
    """Return the factory that a value of `compute_driver` names, without calling it. Raises ConfigError."""
    if name in BUILTIN_DRIVERS:
        return BUILTIN_DRIVERS[name]
    installed = entry_points(group=ENTRY_POINTS)
    similar = difflib.get_close_matches(name, [*BUILTIN_DRIVERS, *DRIVER_ALIASES], 1, 0.9)
    try:
        for entry in installed.select(name=name):
            return _require_callable(name, entry.load())
        module, _, attribute = name.replace(":", ".").rpartition(".")
        if module:
            return _require_callable(name, getattr(import_module(module), attribute))
    except (ImportError, AttributeError) as error:
        cause = f"is no driver; did you mean {similar[0]}?" if similar else f"cannot be loaded: {error}."
        raise ConfigError(f"[DEFAULT] compute_driver = {name} {cause} {_describe_choices(installed.names)}") from error
    raise ConfigError(f"[DEFAULT] compute_driver = {name} is no driver. {_describe_choices(installed.names)}")


def _require_callable(name: str, loaded: Any) -> Factory:
    if not callable(loaded):
        raise ConfigError(f"[DEFAULT] compute_driver = {name} is a {type(loaded).__name__}, which makes no driver.")
    factory: Factory = loaded
    return factory


def _describe_choices(installed: set[str]) -> str:
    names = ", ".join(sorted({*BUILTIN_DRIVERS, *installed}))
    return f"There are {names}; the path of a factory, as package.module:name, is taken too."
