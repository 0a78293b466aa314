"""The operations that the privileged helper performs as root. Each checks its arguments. All raise OSError."""

from __future__ import annotations

import errno
import os
import re
import shutil
import stat
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from kilonova.core import ids
from kilonova.core.data_classes import dataclass

SAVE_PATH: Final = Path("/var/lib/libvirt/qemu/save")

_COMMAND_SECONDS: Final = 120
_LINK_COMMANDS: Final = re.compile(
    r"""tuntap\0add\0tap[-\w]{1,11}\0mode\0tap(\0multi_queue)?
    | link\0set\0tap[-\w]{1,11}\0(up | master\0[-\w.]{1,15} | alias\0kilonova\ [^\0]+(\0mtu\0\d+)?)
    | link\0set\0\w[-\w.]{0,14}\0vf\0\d{1,4}\0trust\0(on|off)
    | link\0delete\0(tap|qvb)[-\w]{1,11}""",
    re.VERBOSE | re.ASCII,
)
_MOUNT_COMMANDS: Final = re.compile(
    r"""(mount\0-t\0(nfs|ceph)(?P<options>(\0-o\0[^\0]*)*)\0--source\0[^\0]+\0--target | umount)\0(?P<point>[^\0]+)""",
    re.VERBOSE,
)
_OTHER_MOUNTS: Final = re.compile(r"[\0,]\"?(r?bind|move|remount|loop|helper|x-mount)\b", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class Scope:
    """The directories in which the helper works. It reads them from the configuration, never from the agent."""

    instances: Path
    mounts: Path
    tpm: Path
    nvram: Path = Path("/var/lib/libvirt/qemu/nvram")


def run(scope: Scope, argv: Sequence[str]) -> tuple[int, str, str]:
    """Change a tap or a virtual function's trust, or (un)mount a file system. Return exit code, output and errors."""
    if argv[0] == "ip":
        allowed = bool(_LINK_COMMANDS.fullmatch("\0".join(argv[1:])))
    else:
        match = _MOUNT_COMMANDS.fullmatch("\0".join(argv))
        allowed = bool(
            match and _is_mount_point(scope, match["point"]) and not _OTHER_MOUNTS.search(match["options"] or "")
        )
    if not allowed:
        raise PermissionError(errno.EPERM, f"the privileged helper does not run this {argv[0]} command")
    try:
        done = subprocess.run(
            argv, capture_output=True, errors="replace", check=False, timeout=_COMMAND_SECONDS, umask=0o022
        )
    except subprocess.TimeoutExpired:
        raise TimeoutError(errno.ETIMEDOUT, f"{argv[0]} has not ended") from None
    return done.returncode, done.stdout, done.stderr


def grant_access(scope: Scope, directory: str, name: str) -> None:
    """Let the agent's group read and write a file in a directory of `instances_path`. QEMU's user keeps the file."""
    if not all(re.fullmatch(r"\w[-\w.]*", part) for part in (directory, name)):
        raise PermissionError(errno.EPERM, "the file is not in a directory of instances_path")
    with _open(scope.instances / directory) as folder, _open(name, folder) as file:
        if not stat.S_ISREG((status := os.fstat(file)).st_mode) or status.st_nlink != 1:
            raise PermissionError(errno.EPERM, "the file is not a regular file with one name")
        os.fchown(file, -1, scope.instances.stat().st_gid)
        os.fchmod(file, status.st_mode & 0o777 | stat.S_IRGRP | stat.S_IWGRP)


def take_over_tpm(scope: Scope, server: str) -> None:
    """Give libvirt's directory with the TPM state of a stopped guest to the agent, and create it if it is missing."""
    path, agent = _get_tpm_path(scope, server), scope.instances.stat()
    scope.tpm.mkdir(0o711, exist_ok=True)
    path.mkdir(0o711, exist_ok=True)
    for _, _, names, folder in os.fwalk(path, topdown=False):
        for name in names:
            os.chown(name, agent.st_uid, agent.st_gid, dir_fd=folder, follow_symlinks=False)
        os.fchown(folder, agent.st_uid, agent.st_gid)


def delete_tpm(scope: Scope, server: str) -> None:
    """Delete libvirt's directory with the TPM state of a guest, if it exists."""
    if (path := _get_tpm_path(scope, server)).exists():
        shutil.rmtree(path)


def move_nvram(scope: Scope, name: str, server: str) -> None:
    """Move the UEFI variables of one of Nova's guests from libvirt's directory to the guest's, if they exist."""
    if not (re.fullmatch(r"\w[-\w.@:+ ]*_VARS\.\w+", name) and re.fullmatch(r"[-0-9a-f]{36}", server)):
        raise PermissionError(errno.EPERM, "the file does not hold the UEFI variables of a server")
    if not (source := scope.nvram / name).exists():
        return
    owner, flags = scope.instances.stat(), os.O_WRONLY | os.O_CREAT | os.O_EXCL
    with _open(scope.instances / server) as folder:
        with suppress(FileNotFoundError):
            os.unlink("nvram.fd.part", dir_fd=folder)
        with open(os.open("nvram.fd.part", flags, 0o600, dir_fd=folder), "wb") as file:
            file.write(source.read_bytes())
            file.flush()
            os.fsync(file.fileno())
            os.fchown(file.fileno(), owner.st_uid, owner.st_gid)
        os.rename("nvram.fd.part", "nvram.fd", src_dir_fd=folder, dst_dir_fd=folder)
        os.fsync(folder)
    source.unlink()


def sync_save_image(directory: Path, domain: str) -> None:
    """Flush a domain's managed save image to disk, if it exists, and libvirt's directory of these images."""
    if "/" in domain or "\0" in domain:
        raise PermissionError(errno.EPERM, "the name is not that of a domain")
    with _open(directory.resolve()) as folder:
        with suppress(FileNotFoundError), _open(f"{domain}.save", folder) as file:
            os.fsync(file)
        os.fsync(folder)


def _is_mount_point(scope: Scope, point: str) -> bool:
    path = Path(point)
    return path.parent == scope.mounts and path.name.isalnum() and not path.is_symlink()


def _get_tpm_path(scope: Scope, server: str) -> Path:
    if not re.fullmatch(r"[-0-9a-f]{36}", server) or not ids.is_uuid_like(server):
        raise PermissionError(errno.EPERM, "the TPM state is not that of a server")
    return scope.tpm / server


@contextmanager
def _open(path: Path | str, folder: int | None = None) -> Iterator[int]:
    descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=folder)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
