"""What accepted requests mean to do, and so which losses they explain, and for how long.

A request explains its effects until no workflow of its server is unfinished. So it does not explain them a second time,
when a restore brings its workflow back. If a restore or a failure has interrupted it before it had any effect, its
command may still be on its way, and it stays valid until that has had one.
"""

from dataclasses import dataclass

from tests.sim.restores import services

POWER, DEVICES, DISK, NEWER_DISK, NEW_PORTS, SWITCHOVER = (
    "power", "devices", "disk", "newer disk", "new ports", "switchover",
)  # fmt: skip
"""What a request may take: a guest's power, all its devices, its root disk, the newer of two root disks, the ports that
it adds, or the bindings on the source of a live migration. The id of a port or volume stands for that device."""
_COMMAND_S = 35.0
"""Seconds from the first effect of a command to its last, on a slow hypervisor."""


@dataclass(eq=False)
class Intent:
    """One request. ports: those that the guest had before. used_at: when it first explained a loss."""

    name: str
    server: str
    takes: frozenset
    ports: frozenset = frozenset()
    is_answered: bool = False
    is_interrupted: bool = False
    used_at: float | None = None


class Intents:
    """The requests that may still have effects."""

    def __init__(self, cloud):
        self._cloud, self._open, self.has_overridden = cloud, [], False

    def add(self, intent):
        """Note a request before it is sent, because its effects may precede the response."""
        intent.is_interrupted = not all(map(self._cloud.is_running, self._cloud.machines.keys() - self._cloud.lost))
        if intent.server in services.list_busy_servers(self._cloud):  # it may override a command that goes on
            for earlier in self.find(intent.server, POWER):
                if earlier.name in ("pause", "suspend", "os-stop"):
                    earlier.is_interrupted, self.has_overridden = True, True
        self._open.append(intent)

    def answer(self, intent, *, is_refused):
        intent.is_answered = True
        if is_refused:
            self._open.remove(intent)

    def interrupt(self):
        self.expire()
        for intent in self._open:
            intent.is_interrupted = True

    def expire(self):
        if ended := [intent for intent in self._open if self._is_over_if_idle(intent)]:
            busy = services.list_busy_servers(self._cloud)
            self._open = [intent for intent in self._open if intent not in ended or intent.server in busy]

    def _is_over_if_idle(self, intent):
        if not intent.is_answered or intent.name == "delete":
            return False
        if not intent.is_interrupted or intent.name == "create":
            return True
        return intent.used_at is not None and self._cloud.runner.seconds > intent.used_at + _COMMAND_S

    def find(self, server, *losses):
        """Return the requests that may take one of these from a server."""
        return [intent for intent in self._open if intent.server == server and not intent.takes.isdisjoint(losses)]

    def explain(self, server, *losses):
        """Return whether a request explains a loss that has happened."""
        found = self.find(server, *losses)
        for intent in found:
            intent.used_at = intent.used_at or self._cloud.runner.seconds
        return bool(found)

    def is_deleted(self, server):
        return any(intent.name == "delete" for intent in self.find(server, DISK))
