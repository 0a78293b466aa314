"""Writes the image's disk: a FAT boot partition for BIOS and UEFI, and the root file system."""

from __future__ import annotations

import stat
import struct
from pathlib import Path
from typing import Final

from kilonova.disk_images.files import MIB, grow
from kilonova.tiny_image import kernel
from kilonova.tiny_image.packages import Packages

_SECTOR: Final = 512
_BOOT: Final = range(1 * MIB, 48 * MIB)
_ROOT: Final = range(48 * MIB, 256 * MIB)
_BOOTABLE, _EFI_SYSTEM, _LINUX = 0x80, 0xEF, 0x83


def write(packages: Packages, root: Path, initrd: Path, disk: Path) -> None:
    """Write the raw disk image with its boot and root partitions. root: a directory with the guest's files."""
    code = (packages.files / "lib/syslinux/mbr/mbr.bin").read_bytes()
    table = _pack_partition_entry(_BOOTABLE, _EFI_SYSTEM, _BOOT) + _pack_partition_entry(0, _LINUX, _ROOT)
    disk.write_bytes(struct.pack("<446s64sH", code, table, 0xAA55))
    grow(disk, _ROOT.stop)
    _write_boot(packages, initrd, disk)
    _write_root(packages, root, disk)


def _pack_partition_entry(flags: int, kind: int, extent: range) -> bytes:
    no_geometry = b"\xfe\xff\xff"
    return struct.pack(
        "<B3sB3sII", flags, no_geometry, kind, no_geometry, extent.start // _SECTOR, len(extent) // _SECTOR
    )


def _write_boot(packages: Packages, initrd: Path, disk: Path) -> None:
    options = kernel.build_command_line(packages)
    syslinux = f"CONSOLE 0\nDEFAULT tiny\nLABEL tiny\nLINUX /vmlinuz\nINITRD /initrd\nAPPEND {options}\n"
    contents = {
        "vmlinuz": kernel.find_vmlinuz(packages).read_bytes(),
        "initrd": initrd.read_bytes(),
        "syslinux.cfg": syslinux.encode(),
        "EFI/BOOT/BOOTX64.EFI": (packages.files / "lib/systemd/boot/efi/systemd-bootx64.efi").read_bytes(),
        "loader/entries/tiny.conf": f"linux /vmlinuz\ninitrd /initrd\noptions {options}\n".encode(),
    }
    folder = disk.with_name("boot")
    for name, content in contents.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(content)
    partition = f"-i{disk}@@{_BOOT.start}"
    geometry = (f"-T{len(_BOOT) // _SECTOR}", f"-H{_BOOT.start // _SECTOR}", "-h64", "-s32", "-c16")
    packages.run("mformat", partition, *geometry, "-vTINY-BOOT", "::")
    packages.run("mcopy", partition, "-s", *sorted(folder.iterdir()), "::")
    packages.run("syslinux", f"--offset={_BOOT.start}", "--install", disk, calls=("mcopy", "mattrib"))


def _write_root(packages: Packages, root: Path, disk: Path) -> None:
    extended = f"offset={_ROOT.start},lazy_itable_init=0,nodiscard,root_owner=0:0"
    size = f"{len(_ROOT) // MIB}M"
    packages.run("mke2fs", "-qF", "-text4", "-b4096", "-Ltiny-root", "-E", extended, "-d", root, disk, size)
    commands = []
    for path in root.rglob("*"):  # the files have the owner and the umask of the user who builds
        fields = {"uid": 0, "gid": 0}
        if stat.S_ISDIR(path.lstat().st_mode):
            fields["mode"] = stat.S_IFDIR | 0o755
        commands += [f'set_inode_field "{path.relative_to(root)}" {name} {value}\n' for name, value in fields.items()]
    packages.run("debugfs", "-w", "-f-", f"{disk}?offset={_ROOT.start}", stdin="".join(commands))
