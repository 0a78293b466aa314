"""Connects iSCSI, Fibre Channel, NVMe-oF and other block volumes to the host through os-brick.

os-brick is optional, and takes a second and 40 MB to import. So it is imported at its first use.
"""

from __future__ import annotations

import importlib.util
import logging
import os
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import Any, Final

from kilonova.bus.guest import Disk
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage.prepared_disk import Drive

LOG = logging.getLogger(__name__)

_ROOT_HELPER: Final = "sudo -n"
_LUKS_OPTIONS: Final = ("cipher", "key_size")
_NVME: Final = ("nvme", "nvmeof")
_FOUND_BY_ADDRESS: Final = ("iscsi", "iser", "fibre_channel", *_NVME)


def is_installed() -> bool:
    """Return whether os-brick is installed, without importing it."""
    return importlib.util.find_spec("os_brick") is not None


def get_connector_properties(host: Hypervisor, address: str | None) -> dict[str, Any]:
    """Return os-brick's connector properties, such as the host's iSCSI, Fibre Channel and NVMe names.

    Empty if os-brick is not installed or libvirt runs without root.
    """
    if host.tap_owner is not None or not is_installed():
        return {}
    with _use_os_brick(host) as library:
        multipath = host.settings.volume_use_multipath, host.settings.volume_enforce_multipath
        return dict(library.get_connector_properties(_ROOT_HELPER, address, *multipath, host.name))


def connect(host: Hypervisor, disk: Disk) -> dict[str, Any]:
    """Log in to the volume's target, and return the description of its device, with the `path`. Raises OSError."""
    with _open_connector(host, disk) as connector:
        return dict(connector.connect_volume(_get_connection_data(disk, None)))


def disconnect(host: Hypervisor, disk: Disk, device: dict[str, Any] | None) -> None:
    """Flush and remove the volume's device. device: the result of `connect`, if it still holds. Raises OSError."""
    with _open_connector(host, disk) as connector:
        if device is None and disk.connection_type in _NVME:  # without a path, os-brick would stay connected
            from os_brick.initiator.connectors.nvmeof import NVMeOFConnProps

            paths = connector.get_volume_paths(NVMeOFConnProps(_get_connection_data(disk, None), find_controllers=True))
            device = {"path": paths[0]} if paths else None
        # Without force a device may stay, and later show the volume of another project (CVE-2023-2088).
        connector.disconnect_volume(_get_connection_data(disk, device), device, force=True)


def rescan(host: Hypervisor, disk: Disk, device: dict[str, Any] | None) -> None:
    """Make the kernel reread the size of the volume's device. device: as for `disconnect`. Raises OSError."""
    with _open_connector(host, disk) as connector:
        connector.extend_volume(_get_connection_data(disk, device))


def run_as_root(host: Hypervisor, *argv: str) -> None:
    """Run a program with the privileges of os-brick. Raises OSError."""
    with _use_os_brick(host):
        from os_brick.privileged.rootwrap import execute

        execute(*argv, run_as_root=True)


def format_luks(host: Hypervisor, drive: Drive, parameters: dict[str, Any], passphrase: str) -> None:
    """Write a LUKS header to a device that has none. Cinder does not format blank block volumes. Raises OSError."""
    with _use_os_brick(host):
        from os_brick.privileged.rootwrap import execute
        from oslo_concurrency.processutils import ProcessExecutionError

        try:
            execute("cryptsetup", "isLuks", drive.source, run_as_root=True)
        except ProcessExecutionError as error:
            if error.exit_code != 1 or error.stderr:  # the device may be unreadable, with data on it
                raise
            given = (f"--{name.replace('_', '-')}={parameters[name]}" for name in _LUKS_OPTIONS if parameters.get(name))
            command = ("cryptsetup", "--batch-mode", "luksFormat", "--type=luks1", "--key-file=-", *given, drive.source)
            execute(*command, process_input=passphrase, run_as_root=True)


def _get_connection_data(disk: Disk, device: dict[str, Any] | None) -> dict[str, Any]:
    data = dict(disk.connection_data)
    if disk.connection_type in _FOUND_BY_ADDRESS:
        data.pop("device_path", None)  # Nova has stored the name that the device once had
    for prefix in ("", "discovery_"):  # a domain's record has no password, but open-iscsi has stored it
        if f"{prefix}auth_password" not in data and disk.connection_type in ("iscsi", "iser"):
            data.pop(f"{prefix}auth_method", None)
    return data | ({"device_path": device["path"]} if device else {})


@contextmanager
def _open_connector(host: Hypervisor, disk: Disk) -> Iterator[Any]:
    """Yield the connector for a volume, holding os-brick's lock on its back end if that has shared targets."""
    with _use_os_brick(host) as library:
        from os_brick.initiator.utils import guard_connection

        connector = library.InitiatorConnector.factory(
            disk.connection_type,
            _ROOT_HELPER,
            use_multipath=host.settings.volume_use_multipath,
            device_scan_attempts=host.settings.num_volume_scan_tries,
            **({"transport": host.settings.iscsi_iface or "default"} if disk.connection_type == "iscsi" else {}),
        )
        with guard_connection(disk.connection if (disk.connection or {}).get("service_uuid") else {}):
            yield connector


@contextmanager
def _use_os_brick(host: Hypervisor) -> Iterator[Any]:
    """Yield os-brick's `connector` module, and convert its errors to OSError.

    Its error messages may contain target passwords, so users see only the error's class.
    """
    try:
        yield _load(host.instances_path.parent / "locks")
    except ImportError as error:
        raise OSError("this type of volume needs os-brick, which is not installed on the host") from error
    except Exception as error:
        LOG.exception("os-brick failed on %s", host.name)
        raise OSError(f"os-brick failed with {type(error).__name__}") from error


@cache
def _load(locks: Path) -> Any:
    backend = importlib.import_module("oslo_service.backend")
    backend.register_backend_default_hook(lambda: backend.BackendType.THREADING)  # and not eventlet
    import os_brick
    from os_brick import privileged
    from os_brick.initiator import connector
    from oslo_config import cfg

    os_brick.setup(cfg.CONF)
    cfg.CONF.set_default("lock_path", str(locks), group="os_brick")
    cfg.CONF.set_default("lock_path", str(locks), group="oslo_concurrency")  # for `guard_connection`
    if os.geteuid() == 0:  # it needs no privileged helper process then
        privileged.default.set_client_mode(False)
    return connector
