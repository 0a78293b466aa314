"""Checks that this machine can run QEMU guests: packages, /dev/net/tun, user namespaces and kernel modules.

All problems are reported together, each with the command that solves it.
"""

from __future__ import annotations

import errno
import os
import platform
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from kilonova.core.errors import Unavailable
from kilonova.rootless.client import NEW_NAMESPACES
from kilonova.rootless.libvirtd import AS_USER, EMULATOR
from kilonova.rootless.paths import get_search_path
from kilonova.virt.libvirt.host import python_binding

_INSTALLERS: Final = {
    "apt-get": "apt-get install --no-install-recommends",
    "dnf": "dnf install",
    "pacman": "pacman -S --needed",
}
_BINDING: Final = "libvirt's Python binding"
_PACKAGES: Final = {  # in the order of _INSTALLERS
    EMULATOR:      ("qemu-system-x86", "qemu-system-x86", "qemu-system-x86"),
    "qemu-img":    ("qemu-utils", "qemu-img", "qemu-img"),
    "libvirtd":    ("libvirt-daemon libvirt-daemon-driver-qemu",) * 2 + ("libvirt",),
    "dnsmasq":     ("dnsmasq-base", "dnsmasq", "dnsmasq"),
    "nft":         ("nftables",) * 3,
    "ip":          ("iproute2", "iproute", "iproute2"),
    "slirp4netns": ("slirp4netns",) * 3,
    "unshare":     ("util-linux",) * 3,
    "nsenter":     ("util-linux",) * 3,
    "mount":       ("mount", "util-linux", "util-linux"),
    "ssh":         ("openssh-client", "openssh-clients", "openssh"),
    _BINDING:      ("python3-libvirt", "python3-libvirt", "libvirt-python"),
}  # fmt: skip
_TO_BUILD_BINDING: Final = ("libvirt-dev pkg-config gcc", "libvirt-devel pkgconf gcc", "libvirt pkgconf gcc")
_SYSTEM_PYTHON: Final = Path("/usr/bin/python3")
_SYSCTL, _TUN = Path("/proc/sys"), Path("/dev/net/tun")
_USERNS_SYSCTLS: Final = (  # name, the value that forbids user namespaces, one that allows them
    ("kernel.apparmor_restrict_unprivileged_userns", "1", "0"),
    ("kernel.unprivileged_userns_clone", "0", "1"),
    ("user.max_user_namespaces", "0", "15000"),
)


class MachineNotReady(Unavailable):
    code = "machine_not_ready"
    message = "QEMU guests cannot run on this machine yet.\n\n{problems}\n\nNothing was created or changed."


def require(state_dir: Path) -> None:
    """Raise MachineNotReady unless this machine and state directory can run QEMU guests."""
    unmet = list_problems()
    if state_dir.resolve().is_relative_to("/run"):
        unmet.append(
            _format_problem("Guests cannot see a state directory below /run.", "kilonova up --state-dir ~/cloud …")
        )
    if unmet:
        raise MachineNotReady(problems="\n\n".join(unmet))


def list_problems() -> list[str]:
    """Return each unmet prerequisite of QEMU guests as a sentence, with its solution on the next line."""
    if (platform.system(), platform.machine()) != ("Linux", "x86_64"):
        return [
            _format_problem(
                "They need Linux on x86-64. Simulated guests run anywhere:", "kilonova up --guests simulated"
            )
        ]
    return [*_check_packages(), *_check_tun(), *_check_namespaces()]


def _format_problem(sentence: str, solution: str) -> str:
    return f"{sentence}\n  {solution.replace('sudo ', '') if os.getuid() == 0 else solution}"


def _has_program(program: str) -> bool:
    return shutil.which(program, path=get_search_path()) is not None


def _format_install_command(rows: list[tuple[str, ...]]) -> str:
    column = next((index for index, name in enumerate(_INSTALLERS) if _has_program(name)), 0)
    return " ".join(["sudo", list(_INSTALLERS.values())[column], *dict.fromkeys(row[column] for row in rows)])


def _check_packages() -> Iterator[str]:
    missing = [
        name
        for name in _PACKAGES
        if (python_binding.get_import_error() if name == _BINDING else not _has_program(name))
    ]
    python_name = f"python{sys.version_info.major}.{sys.version_info.minor}"
    if _BINDING in missing and _SYSTEM_PYTHON.resolve().name != python_name:
        missing.remove(_BINDING)
        build = (
            f"{_format_install_command([_TO_BUILD_BINDING])} && "
            f"{shlex.quote(sys.executable)} -m pip install libvirt-python"
        )
        yield _format_problem(f"{_BINDING} is missing, and the distribution has none for {python_name}.", build)
    if missing:
        yield _format_problem(
            f"These are not installed: {', '.join(missing)}.",
            _format_install_command([_PACKAGES[name] for name in missing]),
        )


def _check_tun() -> Iterator[str]:
    try:
        os.close(os.open(_TUN, os.O_RDWR))
    except OSError as error:
        solution = f"sudo chmod 666 {_TUN}" if error.errno == errno.EACCES else "sudo modprobe tun"
        sentence = f"{_TUN} cannot be opened: {str(error.strerror).lower()}. A container needs --device {_TUN}."
        yield _format_problem(sentence, solution)


def _check_namespaces() -> Iterator[str]:
    if not _has_program("unshare"):
        return
    if refusal := _try_in_namespaces(*AS_USER, "true"):
        yield _format_problem(f"The system forbids user namespaces ({refusal}).", _suggest_namespace_fix())
        return
    trials = {
        "bridge": ("ip", "link", "add", "type", "bridge"),
        "veth": ("ip", "link", "add", "type", "veth"),
        "nf_tables": ("nft", "add", "table", "inet", "trial"),
    }
    if modules := [module for module, argv in trials.items() if _has_program(argv[0]) and _try_in_namespaces(*argv)]:
        yield _format_problem(f"The kernel lacks {', '.join(modules)}.", f"sudo modprobe -a {' '.join(modules)}")


def _try_in_namespaces(*argv: str) -> str | None:
    """Run a program in new namespaces; return its error output if it fails, otherwise None."""
    result = subprocess.run([*NEW_NAMESPACES, *argv], env={"PATH": get_search_path()}, capture_output=True, text=True)
    return (result.stderr.strip() or f"exit code {result.returncode}") if result.returncode else None


def _suggest_namespace_fix() -> str:
    for name, forbids, allows in _USERNS_SYSCTLS:
        with suppress(OSError):
            if _SYSCTL.joinpath(*name.split(".")).read_text().strip() == forbids:
                return f"echo {name}={allows} | sudo tee -a /etc/sysctl.d/60-userns.conf && sudo sysctl --system"
    return "In a container: docker run " + " ".join(
        f"--security-opt {kind}=unconfined" for kind in ("seccomp", "apparmor", "systempaths")
    )
