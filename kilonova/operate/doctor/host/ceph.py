"""Checks of a host's access to Ceph: the libvirt secret with which QEMU logs in, the cluster, and the pool."""

from __future__ import annotations

import base64
import os
import re
from functools import partial
from pathlib import Path
from typing import Final

from kilonova.core.ids import is_uuid_like
from kilonova.operate.doctor.report import CheckFailed, Report
from kilonova.virt.libvirt import errors
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.host.python_binding import libvirt, rados
from kilonova.virt.libvirt.storage.ceph import capacity, cluster

_SECRETS: Final = Path("/etc/libvirt/secrets")
_NOT_TRIED: Final = "not tried without {}, which volumes do not need"


def check(report: Report, host: Hypervisor, *, has_libvirt: bool) -> None:
    """Check the parts of Ceph that the options name."""
    settings, keys = host.settings, list[bytes]()
    if settings.rbd_secret_uuid and has_libvirt:
        fix = "[libvirt] rbd_secret_uuid, or: virsh secret-define"
        report.check("ceph secret", fix, partial(_check_secret, host, keys))
    if settings.rbd_user or settings.uses_ceph:
        fix = "[libvirt] rbd_user, images_rbd_ceph_conf, and the key in the libvirt secret or the keyring"
        if report.check("ceph cluster", fix, partial(_check_login, host, keys)) and settings.uses_ceph:
            report.check("ceph pool", capacity.ADVICE.rstrip("."), partial(_check_pool, host))


def _check_secret(host: Hypervisor, keys: list[bytes]) -> str:
    """Check that the secret has a value, and add that to `keys` unless the secret is private."""
    if not is_uuid_like(host.settings.rbd_secret_uuid):
        raise CheckFailed("The option is not a UUID.", "[libvirt] rbd_secret_uuid; `virsh secret-list` shows the UUIDs")
    secret = None
    with errors.ignore(libvirt.VIR_ERR_NO_SECRET):
        secret = host.connection.get().secretLookupByUUIDString(host.settings.rbd_secret_uuid)
    if secret is None:
        raise CheckFailed(f"libvirt has no secret {host.settings.rbd_secret_uuid}.")
    uuid, has_value = secret.UUIDString(), None
    try:
        keys.append(secret.value())
        has_value = bool(keys[0])
    except libvirt.libvirtError as error:
        if error.get_error_code() not in (libvirt.VIR_ERR_NO_SECRET, libvirt.VIR_ERR_INVALID_SECRET):
            raise
        has_value = error.get_error_code() == libvirt.VIR_ERR_INVALID_SECRET and _has_stored_value(uuid)
    if has_value is None:
        return f"{uuid} is private; only root can check that it has a value, unless it is ephemeral"
    if not has_value:
        raise CheckFailed(f"The secret {uuid} has no value.", f"virsh secret-set-value {uuid} --file KEY")
    return f"{uuid} has a value"


def _has_stored_value(uuid: str) -> bool | None:
    """Return whether libvirt has a file with a private secret's value; None if its files are not visible."""
    if not os.path.exists(_SECRETS / f"{uuid}.xml"):
        return None
    return any(file.suffix != ".xml" and file.stat().st_size for file in _SECRETS.glob(f"{uuid}.*"))


def _check_login(host: Hypervisor, keys: list[bytes]) -> str:
    """Log in with the key of the libvirt secret if that is known, else with the keyring.

    For volumes, Cinder names the monitors and QEMU connects. So such a host may have nothing with which to try.
    """
    settings = host.settings
    try:
        client = cluster.create_client(host)
    except ImportError as error:
        if settings.uses_ceph:
            raise CheckFailed(f"Ceph's bindings are missing: {error}.", "Install python3-rados, python3-rbd") from error
        return _NOT_TRIED.format("python3-rados")
    except rados.Error as error:
        if settings.uses_ceph or settings.images_rbd_ceph_conf:
            file = settings.images_rbd_ceph_conf or "Ceph's default ceph.conf"
            raise CheckFailed(
                f"{file} is missing, unreadable or invalid: {error}", "[libvirt] images_rbd_ceph_conf"
            ) from error
        return _NOT_TRIED.format("ceph.conf")
    user, source = settings.rbd_user or "admin", "the libvirt secret" if any(keys) else "its keyring"
    try:
        if any(keys):
            client.conf_set("key", base64.b64encode(keys[0]).decode())
        elif not settings.uses_ceph and not _has_keyring(client.conf_get("keyring") or ""):
            return _NOT_TRIED.format("a keyring")
        client.connect()
        return f"{client.get_fsid()} accepts {user} with {source}"
    except rados.Error as error:
        raise CheckFailed(f"{user} cannot log in with {source}: {error}") from error
    finally:
        client.shutdown()


def _has_keyring(paths: str) -> bool:
    return any(os.access(path, os.R_OK) for path in re.split(r"[,;\s]+", paths))


def _check_pool(host: Hypervisor) -> str:
    try:
        with cluster.open_pool(host) as pool:
            pool.require_space()
            pool.has_image("kilonova-doctor")  # opening a pool needs no permission for it
            return pool.url
    except cluster.CephFailed as error:
        cause = f" ({error.__cause__})" if error.__cause__ else ""
        raise CheckFailed(f"The pool {host.settings.images_rbd_pool} cannot be used: {error}{cause}.") from error
