"""Detects whether KVM works on this machine, and how much memory guests may use."""

from __future__ import annotations

import os
import re
import subprocess
import tempfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.rootless.client import RootlessNamespace
from kilonova.rootless.libvirtd import EMULATOR
from kilonova.rootless.paths import get_path_in_process

KVM: Final = Path("/dev/kvm")
_PROBE_TIMEOUT: Final = 10  # seconds
# mov dx, 0x501; mov al, 49; out dx, al; hlt. The device at that port ends QEMU with the code 2 * 49 + 1.
_BOOT_SECTOR: Final = b"\xba\x01\x05\xb0\x31\xee\xf4".ljust(510, b"\0") + b"\x55\xaa"
_BOOTED: Final = 99
_MIN_RESERVED_MB: Final = 512


def get_kvm_unavailable_reason() -> str | None:
    """Return the reason why KVM is certainly unavailable, or None if it may work."""
    if not re.search(r"\b(vmx|svm)\b", Path("/proc/cpuinfo").read_text()):
        return "the processor offers no virtualisation"  # a paravirtual KVM boots the probe, but no Linux
    if not KVM.exists():
        return f"there is no {KVM}"
    if not os.access(KVM, os.R_OK | os.W_OK):
        return f"{KVM} is closed to you; `sudo usermod -aG kvm $USER` opens it from your next login"
    return None


def is_kvm_usable() -> bool:
    """Return whether a test guest boots with KVM. /dev/kvm may open and still be unable to run guests."""
    return get_kvm_unavailable_reason() is None and can_boot("kvm")


def can_boot(accelerator: str) -> bool:
    """Return whether QEMU can boot a minimal test disk with the accelerator "kvm" or "tcg"."""
    with tempfile.NamedTemporaryFile(buffering=0) as disk:
        disk.write(_BOOT_SECTOR)
        argv = [EMULATOR, "-accel", accelerator, "-cpu", "max", "-machine", "pc", "-m", "16", "-display", "none"]
        argv += ["-nodefaults", "-no-user-config", "-no-reboot", "-device", "isa-debug-exit,iobase=0x501"]
        argv += ["-drive", f"file={disk.name.replace(',', ',,')},format=raw,if=ide"]
        try:
            return subprocess.run(argv, input=b"", capture_output=True, timeout=_PROBE_TIMEOUT).returncode == _BOOTED
        except subprocess.TimeoutExpired:
            return False


def has_kvm(namespace: RootlessNamespace) -> bool:
    """Return whether /dev/kvm is visible in the rootless namespace.

    Once `libvirtd.start` has hidden it, it stays hidden until the namespace is destroyed.
    """
    return any(get_path_in_process(member, KVM).is_char_device() for member in namespace.layout.list_members())


def get_guest_memory_mb() -> int:
    """Return the MiB available to all guests: three quarters of the machine's or container's memory.

    At least 512 MiB are left for other processes.
    """
    total = min([os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE"), *_read_cgroup_limits()]) >> 20
    return max(0, total - max(_MIN_RESERVED_MB, total // 4))


def _read_cgroup_limits() -> list[int]:
    files, limits = [Path("/sys/fs/cgroup/memory/memory.limit_in_bytes")], []
    with suppress(OSError):
        for own in re.findall(r"^0::/(.*)", Path("/proc/self/cgroup").read_text(), re.MULTILINE):
            files += [Path("/sys/fs/cgroup", group, "memory.max") for group in (own, *Path(own).parents)]
    for file in files:
        with suppress(OSError, ValueError):  # "max" is no limit
            limits.append(int(file.read_text()))
    return limits
