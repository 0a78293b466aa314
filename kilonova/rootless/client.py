"""The client with which outside processes use the rootless namespace. Safe across threads and processes."""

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
_PATIENCE: Final = 30.0  # seconds that the supervisor may take, beyond the timeout of an operation


class YardError(OSError):
    """A program in the rootless namespace failed, or the namespace is unreachable."""


class KeeperDied(YardError):
    """The namespace's supervisor died or hung during an operation, which may still have taken effect."""


class Yard:
    """A client for the rootless namespace that belongs to a state directory.

    In its methods, `netns` names a network namespace created inside with `ip netns add`; None is the outer one. Each
    operation restarts the supervisor if it has died, and raises NamespaceError if it fails.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = Path(directory).resolve()
        digest = hashlib.sha256(b"%d:%b" % (os.getuid(), bytes(self.directory))).hexdigest()
        # Not TMPDIR or XDG_RUNTIME_DIR: they differ between shells, may be long, and end with the login.
        self.runtime_dir = Path("/tmp", f"kilonova-{digest[:8]}")
        self.layout = Layout(self.directory, self.runtime_dir)
        self._destroyed = False

    def open(self) -> Yard:
        """Create the rootless namespace, or attach to the existing one."""
        if not self.directory.exists():
            self.destroy()  # the namespace of a deleted directory at this path
        self._destroyed = False
        (self.directory / "logs").mkdir(mode=0o700, parents=True, exist_ok=True)
        self.repair()
        return self

    def repair(self) -> None:
        """Start the supervisor and the uplink unless they are running. The supervisor starts the other daemons."""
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
            supervisor = self._process("keeper")
            if supervisor and not self._process("uplink") and not uplink.start(self.layout, supervisor.pid):
                raise self.start_failure("uplink")
            with suppress(FileNotFoundError):
                processes.limit_log(self.layout.log("uplink"))

    def destroy(self) -> None:
        """Terminate all processes in the rootless namespace, including guests, and remove its sockets."""
        self._destroyed = True
        self._check_runtime_dir()
        with self._locked():
            processes.end([self._process("keeper")])  # first, or it would start the daemons again
            self.layout.clear()

    def run(
        self, argv: Sequence[str], *, netns: str | None = None, input: str | None = None, timeout: float = 60
    ) -> str:
        """Run a program as root of the rootless namespace, and return its standard output."""
        return str(self._ask("run", argv=list(argv), netns=netns, input=input, timeout=timeout))

    def ensure(
        self, name: str, argv: Sequence[str], *, netns: str | None = None, env: Mapping[str, str] | None = None
    ) -> None:
        """Start a foreground program as a supervised daemon, replacing a different daemon of the same name."""
        self._ask("ensure", name=name, argv=list(argv), netns=netns, env=dict(env or {}))

    def end(self, name: str) -> None:
        """Stop the named daemon if it exists, and wait for it to exit."""
        self._ask("end", name=name)

    def signal(self, name: str, number: int) -> None:
        """Send a signal to a daemon, if it runs."""
        self._ask("signal", name=name, number=number)

    def daemons(self) -> dict[str, int]:
        """Return the latest process id of each supervised daemon, by name."""
        return dict(self._ask("daemons"))

    def pids(self) -> dict[str, int]:
        """Return the process ids of all daemons, the supervisor (as "keeper") and the uplink, by name."""
        return self.daemons() | {name: process.pid for name in ("keeper", "uplink") if (process := self._process(name))}

    def identity(self) -> str:
        """Return an id that changes when the namespace is recreated, which invalidates all sockets from it."""
        return str(self._ask("identity"))

    def listen(self, address: tuple[str, int], *, netns: str | None = None) -> socket.socket:
        """Return a TCP socket that listens inside the rootless namespace."""
        return socket.socket(fileno=self._ask("listen", host=address[0], port=address[1], netns=netns))

    def connect(self, address: tuple[str, int], *, netns: str | None = None, timeout: float = 5) -> socket.socket:
        """Open a TCP connection from inside the rootless namespace, and return its blocking socket."""
        host, port = address
        return socket.socket(fileno=self._ask("connect", host=host, port=port, netns=netns, timeout=timeout))

    def link_events(self) -> socket.socket:
        """Return a netlink socket that reports added, changed and deleted links of the outer network namespace."""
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
                first, fds, _, _ = socket.recv_fds(connection, 1, 1)
                if fds:
                    os.set_inheritable(fds[0], False)
                    return fds[0]
                response = json.loads(first + rest.read())
        except (OSError, ValueError) as error:
            raise KeeperDied(f"The keeper of the guests' namespace did not finish the request {operation}.") from error
        if "error" in response:
            failure = YardError(response["error"])
            failure.errno = response["errno"]
            raise failure
        return response["result"]

    def _greeted(self) -> socket.socket:
        """Connect to the supervisor, and wait for the byte that shows that it is alive."""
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
            status = self.runtime_dir.lstat()
            if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.getuid() or status.st_mode & 0o077:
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
        """Open the existing namespaces through any process that remains in them, such as a guest."""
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
