"""Does what needs root: in the agent itself, or in the privileged helper once `enable_helper` has been called.

All functions raise OSError. oslo.privsep is optional, and imported only by an agent without root.
"""

from __future__ import annotations

import importlib.util
import logging
import os
import shlex
import subprocess
import sysconfig
import threading
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from kilonova.conf.load import ConfigError
from kilonova.core import text_files
from kilonova.virt.libvirt.host.hypervisor import run_locally
from kilonova.virt.libvirt.privileged import operations
from kilonova.virt.libvirt.storage import guest_files

LOG = logging.getLogger(__name__)

_SECTIONS: Final = ("nova_sys_admin", "vif_plug_ovs_privileged", "privsep_osbrick")
"""The option groups of the three helpers: Kilonova's, os-vif's and os-brick's."""

_enabled = threading.Event()


def enable_helper(config_files: Sequence[str]) -> None:
    """Use the helper from now on, and start it. Raises ConfigError if it cannot be started."""
    if _enabled.is_set():
        return
    try:
        for path in config_files:
            text_files.check_locale(path, text_files.read_text(path, allow_bom=False))
    except text_files.FileInvalid as error:
        raise ConfigError(f"{error}, because privsep-helper reads it too.") from None
    if importlib.util.find_spec("oslo_privsep") is None:
        raise ConfigError("An agent without root needs oslo.privsep. Install Kilonova with the extra ports.")
    from oslo_config import cfg
    from oslo_privsep import daemon, priv_context

    from kilonova.virt.libvirt.privileged import entrypoints

    paths = [os.path.abspath(path) for path in config_files]
    cfg.CONF([], project="kilonova", default_config_files=paths, default_config_dirs=[])  # privsep reads only this one
    program = os.path.join(sysconfig.get_path("scripts"), "privsep-helper")
    command = shlex.join(["sudo", "-n", program, *(word for path in paths for word in ("--config-file", path))])
    for section in _SECTIONS:
        cfg.CONF.register_opts(priv_context.OPTS, group=section)
        cfg.CONF.set_default("helper_command", command.replace("$", r"\$"), group=section)
    try:
        entrypoints.context.start()
    except (daemon.FailedToDropPrivileges, OSError) as error:
        raise ConfigError(
            f"The agent runs without root, and cannot start its privileged helper: {error}. "
            f"Allow this user to run: {entrypoints.context.conf.helper_command}"
        ) from error
    _enabled.set()


def run(argv: Sequence[str]) -> str:
    """Run `ip`, `mount` or `umount`, and return the output. Also raises SubprocessError."""
    if not _enabled.is_set() or argv[-1] == "show":
        return run_locally(argv)
    code, output, errors = _call("run", list(argv))
    if code:
        raise subprocess.CalledProcessError(code, argv, output, errors)
    return str(output)


def grant_access(*paths: Path) -> None:
    """Make files of a guest or of the image cache accessible, if libvirt has given them to root or to QEMU's user."""
    for path in paths if _enabled.is_set() else ():
        if path.is_file() and not os.access(path, os.R_OK | os.W_OK):
            _call("grant_access", path.parent.name, path.name)


def take_over_tpm(path: Path) -> None:
    """Make libvirt's directory for a stopped guest's TPM state accessible. It may create the directory."""
    if _enabled.is_set():
        _call("take_over_tpm", path.name)


def move_nvram(name: str, to: Path) -> None:
    """Move a file of libvirt's directory of UEFI variables into a guest's directory, if it exists."""
    if _enabled.is_set():
        _call("move_nvram", name, to.parent.name)
    else:
        operations.move_nvram(operations.Scope(to.parent.parent, Path(), Path()), name, to.parent.name)


def delete_tpm(path: Path) -> None:
    """Delete libvirt's directory with a guest's TPM state, if it exists."""
    if _enabled.is_set():
        _call("delete_tpm", path.name)
    else:
        guest_files.delete(path)


def sync_save_image(directory: Path, domain: str) -> None:
    """Flush a domain's managed save image, or its deletion, to disk."""
    if _enabled.is_set():
        _call("sync_save_image", domain)
    else:
        operations.sync_save_image(directory, domain)


def _call(function: str, *arguments: Any) -> Any:
    from kilonova.virt.libvirt.privileged import entrypoints

    try:
        return getattr(entrypoints, function)(*arguments)
    except OSError:
        raise
    except Exception as error:  # the helper has died, and the next call starts it again
        LOG.exception("The privileged helper failed")
        raise OSError(f"the privileged helper failed with {type(error).__name__}") from error
