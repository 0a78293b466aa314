"""The yard as processes outside use it. Several processes and threads may do so at once."""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import socket
import stat
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any, Final

from kilonova.rootless import processes, uplink
from kilonova.rootless.layout import MOUNTS, OUTER_NETWORK, READY, Layout, search_path, seen_by

NEW_NAMESPACES: Final = ("unshare", "--user", "--map-root-user", "--net", "--mount", "--propagation=slave")
_NS_GET_USERNS: Final = 0xB701  # ioctl_ns(2): the user namespace that owns a namespace
_PATIENCE: Final = 30.0  # seconds that the keeper may take, beyond the timeout of an operation


class YardError(OSError):
    """A program in the yard failed, or the yard cannot be reached."""


class KeeperDied(YardError):
    """The keeper died or hung during an operation, which may have been carried out all the same."""


class Yard:
    """The yard of a directory. `netns` is a name given to `ip netns add` there; None is the outer namespace.

    Each operation starts a new keeper if the last one has died, and raises YardError if it fails.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = Path(directory).resolve()
        digest = hashlib.sha256(b"%d:%b" % (os.getuid(), bytes(self.directory))).hexdigest()
        # Not TMPDIR or XDG_RUNTIME_DIR: they differ between shells, may be long, and end with the login.
        self.runtime_dir = Path("/tmp", f"kilonova-{digest[:8]}")
        self.layout = Layout(self.directory, self.runtime_dir)
        self._destroyed = False

    def open(self) -> Yard:
        """Make the yard, or take over the one that is there."""
        if not self.directory.exists():
            self.destroy()  # that of an earlier directory at this path
        self._destroyed = False
        (self.directory / "logs").mkdir(mode=0o700, parents=True, exist_ok=True)
        self.repair()
        return self

    def repair(self) -> None:
        """Start keeper and uplink, unless they run. The keeper starts the other daemons."""
        if self._destroyed or not self.directory.exists():
            raise YardError(f"The namespace of the guests in {self.directory} has been removed.")
        processes.reap()
        with self._locked():
            self.runtime_dir.mkdir(mode=0o700, exist_ok=True)
            self._check_runtime_dir()
            try:
                self._greeted().close()
            except (ConnectionError, FileNotFoundError, TimeoutError):
                self._start_keeper()
            keeper = self._process("keeper")
            if keeper and not self._process("uplink") and not uplink.start(self.layout, keeper.pid):
                raise self.start_failure("uplink")
            with suppress(FileNotFoundError):
                processes.limit_log(self.layout.log("uplink"))

    def destroy(self) -> None:
        """End every process of the yard, guests too, and remove its namespaces and sockets."""
        self._destroyed = True
        self._check_runtime_dir()
        with self._locked():
            processes.end([self._process("keeper")])  # first, or it would start the daemons again
            self.layout.clear()

    def run(
        self, argv: Sequence[str], *, netns: str | None = None, input: str | None = None, timeout: float = 60
    ) -> str:
        """Run a program as the yard's root, and return its standard output."""
        return str(self._ask("run", argv=list(argv), netns=netns, input=input, timeout=timeout))

    def ensure(
        self, name: str, argv: Sequence[str], *, netns: str | None = None, env: Mapping[str, str] | None = None
    ) -> None:
        """Keep a program running that stays in the foreground. It replaces a different one of the same name."""
        self._ask("ensure", name=name, argv=list(argv), netns=netns, env=dict(env or {}))

    def end(self, name: str) -> None:
        """End a daemon, if there is one of this name, and wait for it."""
        self._ask("end", name=name)

    def signal(self, name: str, number: int) -> None:
        """Send a signal to a daemon, if it runs."""
        self._ask("signal", name=name, number=number)

    def daemons(self) -> dict[str, int]:
        """Return the daemons that are kept running, each with its latest process id."""
        return dict(self._ask("daemons"))

    def pids(self) -> dict[str, int]:
        """Return the daemons, "keeper" and "uplink"."""
        return self.daemons() | {name: found.pid for name in ("keeper", "uplink") if (found := self._process(name))}

    def identity(self) -> str:
        """Return a text that changes when the namespaces are made anew, which makes all lent sockets useless."""
        return str(self._ask("identity"))

    def listen(self, address: tuple[str, int], *, netns: str | None = None) -> socket.socket:
        """Return a TCP socket that listens inside."""
        return socket.socket(fileno=self._ask("listen", host=address[0], port=address[1], netns=netns))

    def connect(self, address: tuple[str, int], *, netns: str | None = None, timeout: float = 5) -> socket.socket:
        """Return a blocking TCP connection that was made from inside."""
        host, port = address
        return socket.socket(fileno=self._ask("connect", host=host, port=port, netns=netns, timeout=timeout))

    def link_events(self) -> socket.socket:
        """Return a netlink socket that gets a message whenever a link of the outer namespace comes, changes or goes."""
        return socket.socket(fileno=self._ask("link_events"))

    def start_failure(self, name: str) -> YardError:
        """Return the error for a daemon that does not start, with the end of its log."""
        return YardError(f"The process {name} did not start: {processes.last_lines(self.layout.log(name))}")

    def _ask(self, operation: str, **arguments: Any) -> Any:
        try:
            connection = self._greeted()
        except OSError:
            self.repair()
            connection = self._greeted()
        try:
            with connection, connection.makefile("rb") as rest:
                connection.settimeout(_PATIENCE + arguments.get("timeout", 0))
                connection.sendall(json.dumps([operation, arguments], default=os.fspath).encode() + b"\n")
                first, lent, _, _ = socket.recv_fds(connection, 1, 1)
                if lent:
                    os.set_inheritable(lent[0], False)
                    return lent[0]
                answer = json.loads(first + rest.read())
        except (OSError, ValueError) as error:
            raise KeeperDied(f"The keeper of the guests' namespace did not finish the request {operation}.") from error
        if "error" in answer:
            failure = YardError(answer["error"])
            failure.errno = answer["errno"]
            raise failure
        return answer["result"]

    def _greeted(self) -> socket.socket:
        """Return a connection to a keeper that has shown that it is alive."""
        self._check_runtime_dir()
        with ExitStack() as stack:
            connection = stack.enter_context(socket.socket(socket.AF_UNIX))
            connection.settimeout(_PATIENCE)
            connection.connect(str(self.layout.socket))
            if not connection.recv(1):
                raise ConnectionResetError
            stack.pop_all()
        return connection

    def _process(self, name: str) -> processes.Process | None:
        return processes.running(self.layout.record(name))

    def _check_runtime_dir(self) -> None:
        with suppress(FileNotFoundError):
            found = self.runtime_dir.lstat()
            if not stat.S_ISDIR(found.st_mode) or found.st_uid != os.getuid() or found.st_mode & 0o077:
                raise YardError(f"{self.runtime_dir} is not a private directory of this user. Remove it.")

    @contextmanager
    def _locked(self) -> Iterator[None]:
        with ExitStack() as stack:
            with suppress(FileNotFoundError):  # without the directory nobody starts anything
                fcntl.flock(stack.enter_context((self.directory / "lock").open("a")), fcntl.LOCK_EX)
            yield

    def _start_keeper(self) -> None:
        processes.end([self._process("keeper")], patience=1)
        self.layout.socket.unlink(missing_ok=True)
        with ExitStack() as stack:
            listener = stack.enter_context(socket.socket(socket.AF_UNIX))
            listener.bind(str(self.layout.socket))
            listener.listen(socket.SOMAXCONN)
            if namespaces := self._surviving_namespaces(stack):
                argv = ["nsenter", "--preserve-credentials"]
                argv += [f"--{kind}=/proc/self/fd/{fd}" for kind, fd in namespaces.items()]
            else:
                processes.end([self._process("uplink"), *self.layout.members()])
                argv = list(NEW_NAMESPACES)
            argv += [
                sys.executable,
                "-S",
                "-m",
                "kilonova.rootless.supervisor",
                *map(str, (*self.layout, listener.fileno())),
            ]
            env = {"PATH": search_path(), "PYTHONPATH": str(Path(__file__).parents[2]), "LC_ALL": "C.UTF-8"}
            fds = [listener.fileno(), *namespaces.values()]
            processes.start(argv, self.layout.record("keeper"), self.layout.log("keeper"), env, fds)
        try:
            self._greeted().close()
        except OSError:
            raise self.start_failure("keeper") from None

    def _surviving_namespaces(self, stack: ExitStack) -> dict[str, int]:
        """Open the yard's namespaces through any process that is left in it, for example a guest."""
        for member in self.layout.members():
            with suppress(FileNotFoundError, ProcessLookupError, PermissionError):  # it has just ended
                mount = stack.enter_context(open(f"/proc/{member.pid}/ns/mnt", "rb")).fileno()  # noqa: SIM115
                net = stack.enter_context(seen_by(member, OUTER_NETWORK).open("rb")).fileno()
                original = seen_by(member, MOUNTS).read_text() == os.readlink(f"/proc/self/fd/{mount}")
                if original and seen_by(member, READY).exists() and member.runs():
                    user = fcntl.ioctl(net, _NS_GET_USERNS)
                    stack.callback(os.close, user)
                    return {"user": user, "mount": mount, "net": net}
        return {}
