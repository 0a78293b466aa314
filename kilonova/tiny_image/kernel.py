"""The kernel of the `tiny` image: its command line and its modules."""

from __future__ import annotations

import lzma
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from kilonova.tiny_image.packages import Packages, run

_SKIPPED: Final = (  # tracing, BPF's type information and statistics are slow to start in an emulator
    "tracer_init_tracefs", "trace_eval_init", "ftrace_check_for_weak_functions", "init_kprobe_trace", "init_kprobes",
    "btf_module_init", "cubictcp_register", "kfunc_init", "bpf_rstat_kfunc_init", "bpf_key_sig_kfuncs_init",
    "bpf_tcp_ca_kfunc_init", "bpf_prog_test_run_init", "slab_sysfs_init", "crypto_kdf108_init", "init_ima", "init_evm",
)  # fmt: skip
_SKIPPING: Final = re.compile(r"vmlinuz-6\.(1|12)\..*-cloud-")
"""Matches the kernels that are known to boot without the initcalls in `_SKIPPED`. Ubuntu's does not."""
_OPTIONS: Final = (
    "console=tty1 console=ttyS0,115200 quiet panic=5",
    "no_timer_check tsc=reliable nowatchdog",  # a busy host makes sound timers look broken
    "norandmaps nokaslr",  # QEMU translates code anew at each new address
    "mitigations=off init_on_alloc=0 audit=0 lsm=capability",  # root is the only user
    "cryptomgr.notests",
    "scsi_mod.scan=sync",
)
DISK_MODULES: Final = ("virtio_pci", "virtio_blk", "virtio_scsi", "ata_piix", "ahci", "sd_mod")
"""The modules that may be needed to mount the root file system."""
MODULES: Final = (
    *DISK_MODULES,
    *("virtio_net", "virtio_balloon", "virtio_console", "virtio_rng", "e1000", "button", "evdev", "sr_mod"),
    *("isofs", "vfat", "virtiofs", "efivarfs", "nls_cp437", "nls_ascii", "nls_utf8", "nls_iso8859_1"),
)


def find_vmlinuz(packages: Packages) -> Path:
    """Return the path of the kernel image (vmlinuz) in the unpacked packages."""
    return max(packages.files.glob("boot/vmlinuz-*"))


def build_command_line(packages: Packages) -> str:
    """Return the kernel's command line."""
    skipped = [f"initcall_blacklist={','.join(_SKIPPED)}"] if _SKIPPING.match(find_vmlinuz(packages).name) else []
    return " ".join([*_OPTIONS, *skipped])


def install_modules(packages: Packages, names: Iterable[str], root: Path) -> None:
    """Copy kernel modules and their dependencies into `root`, uncompressed. Skips built-in and missing modules."""
    version = find_vmlinuz(packages).name.removeprefix("vmlinuz-")
    folder = Path("lib/modules", version)
    (root / folder).mkdir(parents=True)
    available = {
        path.name.partition(".")[0].replace("-", "_"): path for path in (packages.files / folder).rglob("*.ko*")
    }
    pending = list(names)
    while pending:
        name = pending.pop().replace("-", "_")
        if name in available:
            content = _read_module(packages, available.pop(name))
            (root / folder / f"{name}.ko").write_bytes(content)
            pending += b",".join(re.findall(rb"depends=([-\w,]+)\0", content)).decode().split(",")
    run(packages.find_program("busybox"), "depmod", "-b", root, version)


def _read_module(packages: Packages, module: Path) -> bytes:
    if module.suffix == ".zst":
        packages.run("zstd", "--decompress", "--force", module)
        module = module.with_suffix("")
    return lzma.decompress(module.read_bytes()) if module.suffix == ".xz" else module.read_bytes()
