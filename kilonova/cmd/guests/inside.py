"""`kilonova inside`: runs a program on the cloud's public network, where floating IPs are directly reachable.

The program keeps its user, files, terminal and environment. Only its network and its name server differ.
"""

from __future__ import annotations

import argparse
import os
import shutil
import signal
from typing import Final, NoReturn

from kilonova.cmd.support import qemu_guests, state_dir
from kilonova.core.errors import NotFound
from kilonova.rootless import uplink

# Replace resolv.conf, because the machine's name server is often on loopback. Mount copies of ssh_config.d, because
# root's files appear to belong to nobody in a user namespace, and ssh then rejects them.
_MOUNT_SCRIPT: Final = f"""
mount -n -t tmpfs inside "$0"
echo nameserver {uplink.NAME_SERVER} >"$0/resolv.conf"
[ ! -e /etc/resolv.conf ] || mount -n --bind "$0/resolv.conf" /etc/resolv.conf
! cp -rL /etc/ssh/ssh_config.d "$0/ssh" 2>/dev/null || mount -n --bind "$0/ssh" /etc/ssh/ssh_config.d
exec "$@"
"""


class ProgramNotFound(NotFound):
    code, message = "no_such_program", "There is no program {name}."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova inside` to its argument parser."""
    state_dir.configure(parser)
    text = "program to run, with its arguments (default: your shell)"
    parser.add_argument("program", nargs=argparse.REMAINDER, metavar="COMMAND", help=text)


def run(arguments: argparse.Namespace) -> int:
    """Replace this process with the given program, run in the unprivileged network namespace of the guests.

    Raises ProgramNotFound, NotRunning or an error of `qemu_guests`.
    """
    path, words = state_dir.get_path(arguments), arguments.program
    program = (words[1:] if words[:1] == ["--"] else words) or [os.environ.get("SHELL", "sh")]
    if not shutil.which(program[0]):
        raise ProgramNotFound(name=program[0])
    if not (qemu_guests.are_enabled(path) and qemu_guests.count_running(path)):  # guests need no control plane
        state_dir.require_running(path)
    with qemu_guests.open_namespace(path) as namespace:
        namespace.repair()
        scratch = namespace.runtime_dir / "inside"
        scratch.mkdir(exist_ok=True)
        enter = ["nsenter", f"--target={namespace.get_pids()['keeper']}", "--user", "--net", "--preserve-credentials"]
        mount = ["unshare", "--mount", "--propagation=slave", "sh", "-ec", _MOUNT_SCRIPT, str(scratch)]
        as_user = ["unshare", "--user", f"--map-user={os.getuid()}", f"--map-group={os.getgid()}", "--"]
        exec_program([*enter, *mount, *as_user, *program])


def exec_program(argv: list[str]) -> NoReturn:
    """Replace this process with a program, so that the program receives signals and sets the exit code."""
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    os.execvp(argv[0], argv)
