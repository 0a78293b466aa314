"""Checks whether a silent host responds on the network, and switches it off with fence agents or commands.

No error quotes a device's options, arguments or output. Any of them may be secret, and a program can print a secret in
a form that no mask finds.
"""

from __future__ import annotations

import errno
import os
import queue
import re
import shutil
import signal
import socket
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import field
from functools import partial
from typing import Final, Protocol

from kilonova.conf import fencing_file
from kilonova.conf.fencing_file import HOST_PLACEHOLDER
from kilonova.conf.settings import option
from kilonova.core.concurrency import threads
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Unavailable
from kilonova.core.text_files import FileInvalid

UNNAMED: Final = "The program"
"""The name of a fence device whose program is not found."""
_STATUS_OFF: Final = 2  # the exit code of a fence agent's action `status`
_NO_RESPONSE: Final = (errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ENETUNREACH)
_MAX_OUTPUT: Final = 1 << 16
_CAUSES: Final = {
    "unable to connect/login": "It cannot connect or log in to the device.",
    "connection refused": "The device has refused the connection.",
    "connection lost": "It has lost the connection.",
    "connection timed out": "The connection has timed out.",
    "timed out waiting to power off": "The host has not switched off in time.",
    "unable to obtain correct plug status": "It cannot read the power status: check the address, login and plug.",
    "correct privileges": "The device's user lacks a privilege.",
    "have to set login name": "It needs a user name.",
    "have to set login password": "It needs a password.",
    "have to enter password": "It needs a password.",
    "have to enter fence address": "It needs an address.",
    "have to enter plug number": "It needs a plug.",
    "have to enter a valid choice": "An option has an invalid value.",
    "value you have entered": "An option has an invalid value.",
    "not found or not accessible": "A program that it needs is not installed.",
}
"""What is reported for each phrase that the standard fence agents print."""
_UNKNOWN_OPTION: Final = "Ignoring unknown option"
_PLAIN_HOST: Final = re.compile(r"\w[\w.-]*", re.ASCII)


class FencingFailed(Unavailable):
    """A host could not be checked, or a fence device has not confirmed that it is off."""

    code, message = "fencing_failed", "{reason}"


class FenceDevice(Protocol):
    """A means of switching one host off."""

    @property
    def name(self) -> str: ...

    def power_off(self) -> None:
        """Return when the host is off, also if it was off before. Raises FencingFailed."""
        ...


class Fencing(Protocol):
    """The access to hosts that depends neither on their agents nor on the broker. The methods block."""

    def check(self, host: str, address: str | None) -> str | None:
        """Return how a host responds, or None if it does not. address: its own. Raises FencingFailed if unknown."""
        ...

    def list_devices(self, host: str) -> Sequence[FenceDevice]:
        """Return a host's fence devices, in the order in which they are tried. Raises FencingFailed."""
        ...


@dataclass(frozen=True, slots=True)
class Program:
    """A fence device that is a program: a standard fence agent, which reads `options`, or the operator's command.

    origin: its host, and its place in the fencing file. lines: the line of each option.
    """

    argv: tuple[str, ...] = field(repr=False)
    timeout: float
    options: Mapping[str, str] | None = field(default=None, repr=False)
    status_argv: tuple[str, ...] = field(default=(), repr=False)
    origin: str = ""
    lines: Mapping[str, int | None] = field(default_factory=dict, repr=False)

    @property
    def name(self) -> str:
        """The program's file name. A word that is no program may be a whole command line, and is not shown."""
        is_program = _find_program(self.argv[0]) or re.fullmatch(r"fence_\w+", self.argv[0])
        return os.path.basename(self.argv[0]) if is_program else UNNAMED

    def power_off(self) -> None:
        self._run(self.argv, "off", (0,))

    def get_status(self) -> str | None:
        """Return what the device reports, without changing anything; None if it cannot be asked.

        Raises FencingFailed, also if an agent ignores one of its options.
        """
        if self.options is not None:
            code, output = self._run(self.argv, "status", (0, _STATUS_OFF))
            if _UNKNOWN_OPTION in output:
                raise self._fail(f"has a wrong option. {self._explain(output, 'status')}", self.argv)
            return "off" if code == _STATUS_OFF else "on"
        self._locate(self.argv)
        if not self.status_argv:
            return None
        self._run(self.status_argv, "status", (0,))
        return "reachable"

    def _run(self, argv: Sequence[str], action: str, accepted: Sequence[int]) -> tuple[int, str]:
        options = {} if self.options is None else {**self.options, "action": action}
        text = "".join(f"{name}={value}\n" for name, value in options.items())
        command = [*_supervise(self.timeout), self._locate(argv), *argv[1:]]
        # A pipe would stay open while a child of the program lives.
        with tempfile.TemporaryFile() as file:
            try:
                code = self._wait(command, text, file.fileno())
            except OSError as error:
                raise self._fail(f"cannot be run: {error.strerror}.", argv) from None
            file.seek(max(0, file.seek(0, os.SEEK_END) - _MAX_OUTPUT))
            output = file.read().decode(errors="replace")
        if code is None:
            raise self._fail(f"has not finished in {self.timeout:g} seconds.", argv)
        if code not in accepted:
            how = f"was killed by signal {-code}" if code < 0 else f"has failed with exit code {code}"
            raise self._fail(f"{how}. {self._explain(output, action)}", argv)
        return code, output

    def _wait(self, argv: Sequence[str], text: str, output: int) -> int | None:
        """Run a command and return its exit code, or None after the timeout."""
        with subprocess.Popen(
            argv, stdin=subprocess.PIPE, stdout=output, stderr=output, start_new_session=True
        ) as process:
            try:
                process.communicate(text.encode(), self.timeout)
            except subprocess.TimeoutExpired:
                with suppress(ProcessLookupError):  # with its children, which could switch the host off much later
                    os.killpg(process.pid, signal.SIGKILL)
                return None
            return process.returncode

    def _locate(self, argv: Sequence[str]) -> str:
        if (path := _find_program(argv[0])) is None:
            raise self._fail("is not installed, or not executable.", argv)
        return path

    def _fail(self, text: str, argv: Sequence[str]) -> FencingFailed:
        which = "" if argv is self.argv else "has a status_command that "
        return FencingFailed(reason=f"{self.name} ({self.origin}) {which}{text}")

    def _explain(self, output: str, action: str) -> str:
        """Return the known causes that a program's output names, in words that do not come from the output."""
        unknown = [line for name, line in self.lines.items() if f"{_UNKNOWN_OPTION} '{name}=" in output]
        causes = [f"It does not know the option in line {line}." for line in unknown]
        causes += [cause for phrase, cause in _CAUSES.items() if phrase in output.lower()]
        what = "it" if action == "off" else "its status_command" if self.options is None else "it with action=status"
        return " ".join(dict.fromkeys(causes)) or f"Run {what} by hand to see its output, which may contain secrets."


def _supervise(timeout: float) -> list[str]:
    """Return a command prefix that ends a program and its children if the conductor is killed, or has stalled."""
    return [_locate("setpriv"), "--pdeathsig", "TERM", _locate("timeout"), "--kill-after=1", f"{timeout + 1:f}"]


def _find_program(program: str) -> str | None:
    return shutil.which(program, path=os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin")


def _locate(program: str) -> str:
    if (path := _find_program(program)) is None:
        raise FencingFailed(reason=f"The program {program} is not installed, or not executable.")
    return path


@dataclass(frozen=True, slots=True)
class FileFencing:
    """The `Fencing` of real hosts. It reads the file for each use, so that a change needs no restart."""

    path: str | None = option("ha.fencing_file")
    check_ports: tuple[int, ...] = option("ha.check_ports")
    check_timeout: float = option("ha.check_timeout")
    fence_timeout: float = option("ha.fence_timeout")

    def check(self, host: str, address: str | None) -> str | None:
        names = [_fill(name, host) for name in self._find(host).check] or ([address] if address else [])
        targets = [(ip, port) for name in names for ip in _resolve(name) for port in self.check_ports]
        if not targets:
            raise FencingFailed(reason="It has no address and port to check.")
        results: queue.SimpleQueue[str | OSError | None] = queue.SimpleQueue()

        def connect(ip: str, port: int) -> None:
            results.put(self._connect(ip, port))

        for target in targets:
            threads.start("host-check", partial(connect, *target))
        errors = []
        for _ in targets:
            if isinstance(result := results.get(), str):
                return result
            errors += [result] if result else []
        if errors:
            raise FencingFailed(reason=f"This conductor cannot connect to it: {errors[0].strerror}.")
        return None

    def list_devices(self, host: str) -> Sequence[Program]:
        return [
            Program(
                tuple(_fill(word, host) for word in device.command or (device.agent or "",)),
                self.fence_timeout,
                {name: _fill(value, host) for name, value in device.options.items()} if device.agent else None,
                tuple(_fill(word, host) for word in device.status_command),
                f"host {host}, {self.path}:{device.get_line()}",
                {name: device.get_line(f"options.{name}") for name in device.options},
            )
            for device in self._find(host).fence
        ]

    def load(self) -> fencing_file.FencingFile:
        """Return the file's contents, which are empty if no file is configured. Raises FencingFailed."""
        try:
            return fencing_file.load(self.path) if self.path else fencing_file.FencingFile()
        except FileInvalid as error:
            raise FencingFailed(reason=f"[ha] fencing_file cannot be used: {error}") from None

    def _find(self, host: str) -> fencing_file.Host:
        return self.load().find(host) or fencing_file.Host(name=host)

    def _connect(self, ip: str, port: int) -> str | OSError | None:
        """Return how an address responds, None if it does not, or the error that is not the fault of that host."""
        try:
            socket.create_connection((ip, port), self.check_timeout).close()
        except (ConnectionRefusedError, ConnectionResetError):
            pass  # its kernel runs, and so may its guests
        except OSError as error:
            return None if isinstance(error, TimeoutError) or error.errno in _NO_RESPONSE else error
        return f"It responds to TCP connections at {ip}."


def _resolve(name: str) -> list[str]:
    try:
        return sorted({str(found[4][0]) for found in socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)})
    except (OSError, UnicodeError):
        raise FencingFailed(reason=f"The name {name} cannot be resolved.") from None


def _fill(text: str, host: str) -> str:
    """Replace the placeholder with a host's name, which its agent has chosen and so must not pass for an option."""
    if HOST_PLACEHOLDER in text and not _PLAIN_HOST.fullmatch(host):
        raise FencingFailed(reason=f"The host's name is not plain enough for {HOST_PLACEHOLDER}.")
    return text.replace(HOST_PLACEHOLDER, host)
