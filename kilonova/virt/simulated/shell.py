"""The minimal shell on the consoles of simulated guests. Its commands only read the guest's own record."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Mapping
from dataclasses import field
from typing import Final

from kilonova.core import clock
from kilonova.core.data_classes import dataclass
from kilonova.virt.simulated.boot_log import KERNEL_VERSION, build_boot_log
from kilonova.virt.simulated.store import Guest

_MAX_LINE_LENGTH: Final = 1000  # characters of a line
_KEYS_WITHOUT_EFFECT: Final = re.compile(r"\x1b(\[[0-9;?]*[ -/]*[@-~]|O.)?")
"""The escape sequences that terminals send for arrow keys and the like."""
PROMPT: Final = "$ "


@dataclass
class Shell:
    """A shell session on a simulated guest's console. power_off: a callback that shuts the guest down."""

    guest: Guest
    rescue: str | None
    power_off: Callable[[], None]
    _line: str = field(default="", init=False)

    def format_banner(self) -> str:
        """Return the boot log and prompt that a newly opened console shows."""
        log = build_boot_log(self.guest.spec, self.guest.boots, self.guest.started_at, self.rescue).rstrip("\n")
        hint = "This is a simulated guest. Enter `help` to see its commands."
        return f"{log}cirros (automatic login)\n\n{hint}\n{PROMPT}".replace("\n", "\r\n")

    def handle_input(self, text: str) -> str:
        """Process typed text, and return the console's output: the echo and the results of commands."""
        return "".join(map(self._handle_key, _KEYS_WITHOUT_EFFECT.sub("", text).replace("\r\n", "\r")))

    def _handle_key(self, key: str) -> str:
        if key in "\r\n":
            line, self._line = self._line, ""
            return "\r\n" + "".join(f"{text}\r\n" for text in self._run(line)) + PROMPT
        if key in "\x7f\b":
            shown = "\b \b" if self._line else ""
            self._line = self._line[:-1]
            return shown
        if key == "\x03":  # Ctrl-C
            self._line = ""
            return f"^C\r\n{PROMPT}"
        if key.isprintable() and len(self._line) < _MAX_LINE_LENGTH:
            self._line += key
            return key
        return ""

    def _run(self, line: str) -> Iterator[str]:
        name, _, rest = line.strip().partition(" ")
        if name in COMMANDS:
            yield from COMMANDS[name](self, rest.strip())
        elif name:
            yield f"{name}: not found"


def _help(_shell: Shell, _rest: str) -> Iterator[str]:
    """Show this list."""
    return (f"{name:10}{command.__doc__}" for name, command in COMMANDS.items())


def _echo(_shell: Shell, rest: str) -> Iterator[str]:
    """Print text."""
    yield re.sub(r"""(["'])(.*?)\1""", r"\2", rest)


def _exit(shell: Shell, _rest: str) -> Iterator[str]:
    """Log out."""
    yield ""
    yield f"{shell.guest.spec.hostname} login: cirros (automatic login)"


def _free(shell: Shell, _rest: str) -> Iterator[str]:
    """Show the memory in MiB."""
    yield f"Mem: {shell.guest.spec.memory_mb}"


def _hostname(shell: Shell, _rest: str) -> Iterator[str]:
    """Show the name of the guest."""
    yield shell.guest.spec.hostname


def _ip(shell: Shell, _rest: str) -> Iterator[str]:
    """Show network interfaces and their addresses."""
    yield "lo: 127.0.0.1"
    for number, vif in enumerate(shell.guest.spec.vifs):
        yield f"eth{number}: {vif.mac} {' '.join(fixed.address for fixed in vif.fixed_ips)}".rstrip()


def _nproc(shell: Shell, _rest: str) -> Iterator[str]:
    """Show the number of processors."""
    yield str(shell.guest.spec.vcpus)


def _poweroff(shell: Shell, _rest: str) -> Iterator[str]:
    """Shut the guest down."""
    shell.power_off()
    yield "The system is going down for power off."


def _uname(shell: Shell, rest: str) -> Iterator[str]:
    """Show the name of the system; -a shows its version too."""
    yield f"Linux {shell.guest.spec.hostname} {KERNEL_VERSION} x86_64 GNU/Linux" if rest == "-a" else "Linux"


def _uptime(shell: Shell, _rest: str) -> Iterator[str]:
    """Show for how long the guest has been running."""
    seconds = int((clock.utcnow() - clock.from_iso(shell.guest.started_at)).total_seconds())
    yield f"up {seconds // 86400} days, {seconds // 3600 % 24}:{seconds // 60 % 60:02d}:{seconds % 60:02d}"


COMMANDS: Final[Mapping[str, Callable[[Shell, str], Iterator[str]]]] = {
    "echo": _echo,
    "exit": _exit,
    "free": _free,
    "help": _help,
    "hostname": _hostname,
    "ip": _ip,
    "nproc": _nproc,
    "poweroff": _poweroff,
    "uname": _uname,
    "uptime": _uptime,
}
