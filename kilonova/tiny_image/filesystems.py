"""Assembles the root file system and the initramfs of the `tiny` image."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from kilonova.tiny_image import acpi, kernel
from kilonova.tiny_image.packages import LIBRARIES, LOADER, Packages, run

PROGRAMS: Final = {
    "bash": ("bash",),
    "curl": ("curl",),
    "dropbear-bin": ("dropbear", "dropbearkey", "dbclient"),
    "e2fsprogs": ("mke2fs", "resize2fs"),
    "openssh-sftp-server": ("sftp-server",),
    "qemu-guest-agent": ("qemu-ga",),
    "rsync": ("rsync",),
    "util-linux": ("blkid", "lsblk", "mkfs"),
}
"""The programs that the guest has in addition to BusyBox, by package."""
_FOLDERS: Final = ("dev", "etc/dropbear", "etc/ssl/certs", "mnt", "proc", "root/.ssh", "run", "sys", "tmp", "var/lib")
_LINKS: Final = {
    "usr": ".", "sbin": "bin", "lib64": "lib", "var/run": "../run", "etc/mtab": "../proc/mounts",
    "bin/mkfs.ext4": "mke2fs", "bin/ssh": "dbclient", "lib/sftp-server": "../bin/sftp-server",
}  # fmt: skip
_HERE: Final = Path(__file__).parent


def make_root(packages: Packages, root: Path) -> None:
    """Assemble the guest's root file system in a new directory."""
    for folder in _FOLDERS:
        (root / folder).mkdir(parents=True)
    for source in filter(Path.is_file, (_HERE / "root").rglob("*")):
        _copy(source, root / source.relative_to(_HERE / "root"))
    for name in (name for names in PROGRAMS.values() for name in names):
        _copy(packages.find_program(name), root / "bin" / name)
        for library in packages.list_libraries(name):
            _copy(library, root / "lib" / library.name)
    _copy(packages.files / LIBRARIES / LOADER, root / "lib" / LOADER)
    _copy(packages.find_program("busybox"), root / "bin/busybox")
    applets = {f"bin/{name}": "busybox" for name in run(packages.find_program("busybox"), "--list").split()}
    for link, target in (applets | _LINKS).items():
        if not (root / link).exists():
            (root / link).symlink_to(target)
    authorities = sorted(packages.files.glob("share/ca-certificates/*/*.crt"))
    (root / "etc/ssl/certs/ca-certificates.crt").write_bytes(b"\n".join(map(Path.read_bytes, authorities)))
    kernel.install_modules(packages, kernel.MODULES, root)


def make_initrd(packages: Packages, root: Path, archive: Path) -> None:
    """Assemble the initramfs in a new directory and pack it as a cpio archive.

    The archive is not compressed, because an emulator reads it faster than it would decompress it.
    """
    _copy(_HERE / "init", root / "init")
    _copy(packages.find_program("busybox"), root / "bin/busybox")
    kernel.install_modules(packages, kernel.DISK_MODULES, root)
    (root / acpi.PATH).parent.mkdir(parents=True)
    (root / acpi.PATH).write_bytes(acpi.build_table())
    names = "".join(f"{path.relative_to(root)}\n" for path in sorted(root.rglob("*")))
    run(packages.find_program("busybox"), "cpio", "-o", "-Hnewc", "-R0:0", "-F", archive, cwd=root, stdin=names)


def _copy(source: Path, target: Path) -> None:
    """Copy a file, making it executable if it is a script or ELF binary, because installers may drop file modes."""
    content = source.read_bytes()
    target.parent.mkdir(parents=True, exist_ok=True)
    target.write_bytes(content)
    target.chmod(0o755 if content.startswith((b"#!", b"\x7fELF")) else 0o644)
