"""Checks of what os-brick needs to connect iSCSI, Fibre Channel and NVMe volumes.

os-brick itself is not asked: it would create `/etc/nvme/hostnqn`, start daemons through their sockets, and need root.
"""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Final

from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report
from kilonova.virt.libvirt.settings import LibvirtSettings
from kilonova.virt.libvirt.storage import os_brick_volumes

_ROOT: Final = Path("/")
_ISCSI_NAME_FILE: Final = "etc/iscsi/initiatorname.iscsi"
_NQN_FILE: Final = "etc/nvme/hostnqn"
_ISCSI_NAME: Final = re.compile(r"iqn\.\d{4}-\d\d\.[^\s:]+(:\S+)?|eui\.[0-9a-f]{16}|naa\.([0-9a-f]{16}){1,2}", re.I)
_NQN: Final = re.compile(r"nqn\.\d{4}-\d\d\.\S+")
_ISCSID: Final = {"@ISCSIADM_ABSTRACT_NAMESPACE"}
_MULTIPATHD: Final = {"@/org/kernel/linux/storage/multipathd", "/run/multipathd.socket"}
_LISTENING: Final = "00010000"

Problem = tuple[str, str]
"""The details and the fix."""


def check(report: Report, settings: LibvirtSettings) -> None:
    """Check each kind of initiator of which a part is installed or configured."""
    report.check("initiator", "Install open-iscsi or nvme-cli", partial(_check_initiators, settings))
    if settings.volume_use_multipath:
        fix = "Install multipath-tools and start multipathd, or unset [libvirt] volume_use_multipath"
        report.check("multipath", fix, partial(_check_multipath, settings))


def _check_initiators(settings: LibvirtSettings) -> str:
    if not (kinds := _list_kinds(settings)):
        if settings.volume_use_multipath:
            raise CheckWarning("[libvirt] volume_use_multipath is set, but the host has no initiator.")
        return "none is installed: the host takes no iSCSI, Fibre Channel or NVMe volumes"
    if problems := list(_iter_problems(kinds)):
        details, fixes = zip(*problems, strict=True)
        raise CheckWarning(" ".join(details), "; ".join(fixes))
    return ", ".join(map(_describe, kinds))


def _list_kinds(settings: LibvirtSettings) -> list[str]:
    """Return the kinds of initiators that the host seems meant to have. os-brick alone does not indicate any."""
    found = {
        "iSCSI": settings.iscsi_iface or _has_program("iscsiadm") or os.path.exists(_ROOT / _ISCSI_NAME_FILE),
        "Fibre Channel": any((_ROOT / "sys/class/fc_host").glob("*")),
        "NVMe": _has_program("nvme") or os.path.exists(_ROOT / _NQN_FILE),
    }
    return [kind for kind, is_present in found.items() if is_present]


def _iter_problems(kinds: list[str]) -> Iterator[Problem]:
    if not os_brick_volumes.is_installed():
        yield f"The host has {' and '.join(kinds)}, but lacks os-brick.", "Install Kilonova with the extra `volumes`"
    if "iSCSI" in kinds:
        yield from _iter_iscsi_problems()
    if kinds != ["NVMe"] and not _has_program("lsscsi"):
        yield "Without lsscsi, attached volumes cannot be extended.", "Install lsscsi"
    if "NVMe" in kinds:
        if not _has_program("nvme"):
            yield "The host has an NQN, but lacks the program nvme.", f"Install nvme-cli, or delete /{_NQN_FILE}"
        if (nqn := _read(_NQN_FILE, missing=None)) is not None and not _NQN.fullmatch(nqn.strip()):
            yield f"/{_NQN_FILE} has no valid NQN.", f"nvme gen-hostnqn > /{_NQN_FILE}"


def _iter_iscsi_problems() -> Iterator[Problem]:
    if not _has_program("iscsiadm"):
        yield "iSCSI is configured, but the host lacks iscsiadm.", "Install open-iscsi"
        return
    if (name := _find_iscsi_name()) is not None and not _ISCSI_NAME.fullmatch(name):
        fix = f'echo "InitiatorName=$(iscsi-iname)" > /{_ISCSI_NAME_FILE}, and restart iscsid and the agent'
        yield f"/{_ISCSI_NAME_FILE} has no valid InitiatorName.", fix
    if not _is_listening(_ISCSID):
        yield "iscsid does not listen in this network namespace.", "systemctl enable --now iscsid"


def _describe(kind: str) -> str:
    if kind == "iSCSI":
        return f"iSCSI as {name}" if (name := _find_iscsi_name()) else "iSCSI (only root can check its name)"
    if kind == "NVMe":
        nqn = (_read(_NQN_FILE, missing=None) or "").strip()
        has_fabrics = os.path.exists(_ROOT / "dev/nvme-fabrics")
        return "NVMe" + (f" as {nqn}" if nqn else "") + ("" if has_fabrics else " (nvme-fabrics is not loaded)")
    return kind


def _check_multipath(settings: LibvirtSettings) -> str:
    if _has_program("multipathd") and _is_listening(_MULTIPATHD):
        return "multipathd listens"
    is_native = (_read("sys/module/nvme_core/parameters/multipath", missing=None) or "").strip() == "Y"
    if is_native and _list_kinds(settings) == ["NVMe"]:
        return "the kernel has multipathing for NVMe"
    if settings.volume_enforce_multipath:
        raise CheckFailed("multipathd does not run, and [libvirt] volume_enforce_multipath is set.")
    raise CheckWarning("multipathd does not run, so volumes do not survive the loss of a path.")


def _find_iscsi_name() -> str | None:
    """Return the name that os-brick would send to Cinder: empty if there is none, None if this user cannot tell."""
    if (text := _read(_ISCSI_NAME_FILE, missing="")) is None:
        return None
    return next((line.partition("=")[2].strip() for line in text.splitlines() if line.startswith("InitiatorName=")), "")


def _read(name: str, *, missing: str | None) -> str | None:
    """Return the text of a file, `missing` if it does not exist, and None if this user may not read it."""
    try:
        return (_ROOT / name).read_text(errors="replace")
    except FileNotFoundError:
        return missing
    except PermissionError:
        return None


def _has_program(name: str) -> bool:
    """Return whether a program is installed where root finds it."""
    system = (str(_ROOT / folder) for folder in ("usr/local/sbin", "usr/sbin", "sbin"))
    return shutil.which(name, os.F_OK, os.pathsep.join((*os.get_exec_path(), *system))) is not None


def _is_listening(names: set[str]) -> bool:
    """Return whether a daemon, or systemd on its behalf, listens at one of these Unix sockets."""
    rows = (line.split() for line in (_read("proc/net/unix", missing="") or "").splitlines())
    return any(len(row) == 8 and row[3] == _LISTENING and row[7].rstrip("@") in names for row in rows)
