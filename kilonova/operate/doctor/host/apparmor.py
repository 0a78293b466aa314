"""Checks that libvirt's AppArmor profiles allow what the rules in `examples/apparmor` do, for the configured paths."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final
from xml.etree import ElementTree as ET

from kilonova.operate.doctor.host import apparmor_policy
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.storage import disk_backends, image_cache, shared_connections
from kilonova.virt.libvirt.storage.guest_files import QCOW2

_PROFILES: Final = Path("/etc/apparmor.d")
_HELPER_FILE: Final = "usr.lib.libvirt.virt-aa-helper"
_HELPER_NAMES: Final = ("virt-aa-helper", "/usr/lib/libvirt/virt-aa-helper")
_SAMPLE_ID: Final = "0123abcd-4567-4000-8000-0123456789ef"
_INSTALL: Final = "Install the rules of examples/apparmor"


def check(report: Report, host: Hypervisor, capabilities: ET.Element) -> None:
    """Check the rules, if libvirt confines guests with AppArmor."""
    if capabilities.find("host/secmodel[model='apparmor']") is None:
        report.check("apparmor", _INSTALL, lambda: "libvirt does not use it")
        return
    report.check("apparmor: instances_path", "The mount of [DEFAULT] instances_path", partial(_check_disks, host))
    report.check("apparmor: nfs_mount_point_base", "[libvirt] nfs_mount_point_base", partial(_check_volumes, host))
    report.check("apparmor: huge pages", _INSTALL, partial(_check_huge_pages, capabilities))


def _check_disks(host: Hypervisor) -> str:
    cached, root = image_cache.get_path(host, _SAMPLE_ID).resolve(), host.get_directory(_SAMPLE_ID).root_disk.resolve()
    disks = [root.with_name(root.name + suffix) for suffix in ("", ".rescue", ".eph0")]
    samples = [(cached, f"{cached.parent}/*"), *((disk, f"{root.parents[1]}/*/{root.name}*") for disk in disks)]
    has_backing_files = not host.settings.uses_ceph and disk_backends.get_default(host) == QCOW2
    return _check_helper(samples, "guests with qcow2 disks", CheckFailed if has_backing_files else CheckWarning)


def _check_volumes(host: Hypervisor) -> str:
    point = shared_connections.get_mount_point(host, "server:/export").resolve()
    samples = [(point / f"volume-{_SAMPLE_ID}{suffix}", f"{point.parent}/**") for suffix in ("", f".{_SAMPLE_ID}")]
    return _check_helper(samples, "guests with a snapshot of an NFS volume", CheckWarning)


def _check_helper(samples: Sequence[tuple[Path, str]], affected: str, problem: type[CheckFailed]) -> str:
    """Check that virt-aa-helper may read files. samples: each file, with the pattern of a rule that allows it."""
    try:
        verdicts = {path: _ask_kernel(path) for path, _ in samples}
    except OSError:  # as in a container
        source = _read_source(_HELPER_FILE)
        verdicts = {path: apparmor_policy.may_read(source, path) for path, _ in samples}
    if None in verdicts.values():
        return "virt-aa-helper is not confined"
    denied = {path: pattern for path, pattern in samples if not verdicts[path]}
    patterns = list(dict.fromkeys(denied.values() or dict(samples).values()))
    if not denied:
        return f"virt-aa-helper may read {' and '.join(patterns)}"
    details = f"virt-aa-helper may not read {' and '.join(patterns)}, so {affected} cannot start."
    reload = f"apparmor_parser -r {_PROFILES / _HELPER_FILE}"
    with suppress(OSError):
        source = apparmor_policy.read_source(_PROFILES / _HELPER_FILE)
        if all(apparmor_policy.may_read(source, path) for path in denied):
            raise problem(f"{details} The rules exist, but are not loaded.", reload)
    rules = " and ".join(f'`"{pattern}" r,`' if " " in pattern else f"`{pattern} r,`" for pattern in patterns)
    raise problem(details, f"Add {rules} to {_PROFILES / 'local' / _HELPER_FILE}, and run: {reload}")


def _ask_kernel(path: Path) -> bool | None:
    verdicts = (apparmor_policy.query_kernel(name, path) for name in _HELPER_NAMES)
    return next((verdict for verdict in verdicts if verdict is not None), None)


def _check_huge_pages(capabilities: ET.Element) -> str:
    """Check the source from which each guest gets its profile when it starts. Running guests may have older rules."""
    source = _read_source("libvirt/TEMPLATE.qemu")
    for node in [cell.attrib["id"] for cell in capabilities.iterfind("host/topology/cells/cell")] or ["0"]:
        if not apparmor_policy.may_read(source, path := Path(f"/sys/devices/system/node/node{node}/cpumap")):
            rule, file = "/sys/devices/system/node/node[0-9]*/cpumap r,", _PROFILES / "local/abstractions/libvirt-qemu"
            details = f"QEMU may not read {path}, so guests with huge pages cannot start."
            raise CheckWarning(details, f"Add `{rule}` to {file}")
    return "QEMU may read the cpumap of each NUMA node"


def _read_source(name: str) -> str:
    try:
        return apparmor_policy.read_source(_PROFILES / name)
    except OSError as error:
        details = f"The rules of {_PROFILES / name} cannot be read: {error}"
        raise CheckWarning(details, "Correct that file, or run this where libvirtd runs") from error
