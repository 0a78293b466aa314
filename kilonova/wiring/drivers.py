"""Loading of the hypervisor driver that `[DEFAULT] compute_driver` names.

The option names a built-in driver, an entry point in the group `kilonova.drivers`, or the import path of a factory. A
factory takes the configuration, a directory for the driver's state and the agent's `Sources`, and returns the driver.
"""

from __future__ import annotations

import difflib
import logging
import os
from collections.abc import Callable, Mapping
from importlib import import_module
from importlib.metadata import entry_points
from pathlib import Path
from typing import Any, Final

from kilonova.conf.load import DRIVER_ALIASES, ConfigError
from kilonova.core import public_api
from kilonova.core.errors import KilonovaError
from kilonova.virt.driver import Driver, HypervisorUnreachable, Sources
from kilonova.wiring.key_manager import open_key_manager

Factory = Callable[[Any, Path, Sources], Driver]

LOG = logging.getLogger(__name__)

ENTRY_POINTS: Final = public_api.DRIVERS


def _create_simulated(conf: Any, directory: Path, sources: Sources) -> Driver:
    from kilonova.virt.simulated.driver import SimulatedDriver
    from kilonova.virt.simulated.settings import SimulatedSettings

    return SimulatedDriver(str(directory / "guests.db"), settings=SimulatedSettings.from_conf(conf), sources=sources)


def _create_libvirt(conf: Any, directory: Path, sources: Sources) -> Driver:
    """Create the libvirt driver for this host's system libvirtd."""
    from kilonova.virt.libvirt.driver import LibvirtDriver
    from kilonova.virt.libvirt.host import compute_id, python_binding
    from kilonova.virt.libvirt.host.connection import Connection
    from kilonova.virt.libvirt.host.hypervisor import Hypervisor
    from kilonova.virt.libvirt.network.settings import load_os_vif_settings
    from kilonova.virt.libvirt.privileged import as_root
    from kilonova.virt.libvirt.settings import LibvirtSettings

    if (reason := python_binding.get_import_error()) is not None:
        raise ConfigError(reason)
    settings = LibvirtSettings.from_conf(conf)
    uri = settings.connection_uri or "qemu:///system"
    address = settings.live_migration_inbound_addr or settings.my_ip or conf.host
    host = Hypervisor(
        name=conf.host,
        connection=Connection(uri),
        settings=settings,
        sources=sources,
        keys=open_key_manager(conf),
        instances_path=Path(settings.instances_path),
        node_uuid=compute_id.load(conf.host, directory, conf.config_file or ()),
        peer_uri=settings.get_peer_uri(address),
        address=address,
        run=as_root.run,
        os_vif=load_os_vif_settings(conf),
    )
    try:
        host.connection.get()
    except HypervisorUnreachable as error:
        raise ConfigError(
            f"libvirt does not answer at {uri}. Start libvirtd, and check that this user may "
            "connect to it and that [libvirt] connection_uri is right."
        ) from error
    if os.geteuid() != 0 and uri.partition("?")[0].endswith("/system"):
        as_root.enable_helper(conf.config_file or ())
    return LibvirtDriver([host])


BUILTIN_DRIVERS: Final[Mapping[str, Factory]] = {
    "simulated": _create_simulated,
    "libvirt.LibvirtDriver": _create_libvirt,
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
