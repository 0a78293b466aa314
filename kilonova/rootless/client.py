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
from kilonova.rootless.paths import MOUNTS, OUTER_NETWORK, READY, Layout, get_path_in_process, get_search_path

NEW_NAMESPACES: Final = ("unshare", "--user", "--map-root-user", "--net", "--mount", "--propagation=slave")
_NS_GET_USERNS: Final = 0xB701  # ioctl_ns(2): the user namespace that owns a namespace
_SUPERVISOR_TIMEOUT: Final = 30.0  # seconds that the supervisor may take, beyond the timeout of an operation


class NamespaceError(OSError):
    """A program in the rootless namespace failed, or the namespace is unreachable."""


class SupervisorUnreachable(NamespaceError):
    """The namespace's supervisor died or hung during an operation, which may still have taken effect."""


class RootlessNamespace:
    """A client for the rootless (user) namespace in which a cloud runs its networks, libvirt and guests.

    There is one namespace per state directory. The methods' parameter `netns` names a network namespace created inside
    it with `ip netns add`; None means its main network namespace.

    Each operation restarts the namespace's supervisor process if that has died, and raises NamespaceError on failure.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = Path(directory).resolve()
        digest = hashlib.sha256(b"%d:%b" % (os.getuid(), bytes(self.directory))).hexdigest()
        # Not TMPDIR or XDG_RUNTIME_DIR: they differ between shells, may be long, and end with the login.
        self.runtime_dir = Path("/tmp", f"kilonova-{digest[:8]}")
        self.layout = Layout(self.directory, self.runtime_dir)
        self._destroyed = False

    def open(self) -> RootlessNamespace:
        """Create the rootless namespace, or attach to the existing one."""
        if not self.directory.exists():
            self.destroy()  # the namespace of a deleted directory at this path
        self._destroyed = False
        (self.directory / "logs").mkdir(mode=0o700, parents=True, exist_ok=True)
        self.repair()
        return self

    def repair(self) -> None:
        """Start the namespace's supervisor and uplink (slirp4netns) if needed. The supervisor starts other daemons."""
        if self._destroyed or not self.directory.exists():
            raise NamespaceError(f"The namespace of the guests in {self.directory} has been removed.")
        processes.reap()
        with self._locked():
            self.runtime_dir.mkdir(mode=0o700, exist_ok=True)
            self._check_runtime_dir()
            try:
                self._connect_to_supervisor().close()
            except (ConnectionError, FileNotFoundError, TimeoutError):
                self._start_supervisor()
            supervisor = self._find_process("keeper")
            if supervisor and not self._find_process("uplink") and not uplink.start(self.layout, supervisor.pid):
                raise self.build_start_error("uplink")
            with suppress(FileNotFoundError):
                processes.limit_log(self.layout.get_log_path("uplink"))

    def destroy(self) -> None:
        """Terminate all processes in the rootless namespace, including guests, and remove its sockets."""
        self._destroyed = True
        self._check_runtime_dir()
        with self._locked():
            processes.terminate([self._find_process("keeper")])  # first, or it would start the daemons again
            self.layout.clear()

    def run(
        self, argv: Sequence[str], *, netns: str | None = None, input: str | None = None, timeout: float = 60
    ) -> str:
        """Run a program as root of the rootless namespace, and return its standard output."""
        return str(self._request("run", argv=list(argv), netns=netns, input=input, timeout=timeout))

    def ensure_daemon(
        self, name: str, argv: Sequence[str], *, netns: str | None = None, env: Mapping[str, str] | None = None
    ) -> None:
        """Start a foreground program as a supervised daemon, replacing a different daemon of the same name."""
        self._request("ensure", name=name, argv=list(argv), netns=netns, env=dict(env or {}))

    def stop_daemon(self, name: str) -> None:
        """Stop the named daemon if it exists, and wait for it to exit."""
        self._request("end", name=name)

    def signal(self, name: str, number: int) -> None:
        """Send a signal to a daemon, if it runs."""
        self._request("signal", name=name, number=number)

    def list_daemons(self) -> dict[str, int]:
        """Return the latest process id of each supervised daemon, by name."""
        return dict(self._request("daemons"))

    def get_pids(self) -> dict[str, int]:
        """Return process ids by name: of all daemons, the supervisor (key "keeper") and the slirp4netns uplink."""
        return self.list_daemons() | {
            name: process.pid for name in ("keeper", "uplink") if (process := self._find_process(name))
        }

    def get_identity(self) -> str:
        """Return an id of the rootless namespace that changes whenever the namespace is recreated.

        After such a change, sockets that were opened in the old namespace are unusable.
        """
        return str(self._request("identity"))

    def listen(self, address: tuple[str, int], *, netns: str | None = None) -> socket.socket:
        """Return a TCP socket that listens inside the rootless namespace."""
        return socket.socket(fileno=self._request("listen", host=address[0], port=address[1], netns=netns))

    def connect(self, address: tuple[str, int], *, netns: str | None = None, timeout: float = 5) -> socket.socket:
        """Open a TCP connection from inside the rootless namespace, and return its blocking socket."""
        host, port = address
        return socket.socket(fileno=self._request("connect", host=host, port=port, netns=netns, timeout=timeout))

    def open_link_events(self) -> socket.socket:
        """Return a netlink socket that reports link changes in the rootless namespace's main network namespace."""
        return socket.socket(fileno=self._request("link_events"))

    def build_start_error(self, name: str) -> NamespaceError:
        """Return the error for a daemon that does not start, with the end of its log."""
        return NamespaceError(
            f"The process {name} did not start: {processes.read_last_lines(self.layout.get_log_path(name))}"
        )

    def _request(self, operation: str, **arguments: Any) -> Any:
        try:
            connection = self._connect_to_supervisor()
        except OSError:
            self.repair()
            connection = self._connect_to_supervisor()
        try:
            with connection, connection.makefile("rb") as rest:
                connection.settimeout(_SUPERVISOR_TIMEOUT + arguments.get("timeout", 0))
                connection.sendall(json.dumps([operation, arguments], default=os.fspath).encode() + b"\n")
                first, fds, _, _ = socket.recv_fds(connection, 1, 1)
                if fds:
                    os.set_inheritable(fds[0], False)
                    return fds[0]
                response = json.loads(first + rest.read())
        except (OSError, ValueError) as error:
            raise SupervisorUnreachable(
                f"The supervisor of the guests' namespace did not finish the request {operation}."
            ) from error
        if "error" in response:
            failure = NamespaceError(response["error"])
            failure.errno = response["errno"]
            raise failure
        return response["result"]

    def _connect_to_supervisor(self) -> socket.socket:
        """Connect to the supervisor, and wait for the byte that shows that it is alive."""
        self._check_runtime_dir()
        with ExitStack() as stack:
            connection = stack.enter_context(socket.socket(socket.AF_UNIX))
            connection.settimeout(_SUPERVISOR_TIMEOUT)
            connection.connect(str(self.layout.socket))
            if not connection.recv(1):
                raise ConnectionResetError
            stack.pop_all()
        return connection

    def _find_process(self, name: str) -> processes.Process | None:
        return processes.find_running(self.layout.get_record_path(name))

    def _check_runtime_dir(self) -> None:
        with suppress(FileNotFoundError):
            status = self.runtime_dir.lstat()
            if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.getuid() or status.st_mode & 0o077:
                raise NamespaceError(f"{self.runtime_dir} is not a private directory of this user. Remove it.")

    @contextmanager
    def _locked(self) -> Iterator[None]:
        with ExitStack() as stack:
            with suppress(FileNotFoundError):  # without the directory nobody starts anything
                fcntl.flock(stack.enter_context((self.directory / "lock").open("a")), fcntl.LOCK_EX)
            yield

    def _start_supervisor(self) -> None:
        processes.terminate([self._find_process("keeper")], patience=1)
        self.layout.socket.unlink(missing_ok=True)
        with ExitStack() as stack:
            listener = stack.enter_context(socket.socket(socket.AF_UNIX))
            listener.bind(str(self.layout.socket))
            listener.listen(socket.SOMAXCONN)
            if namespaces := self._open_existing_namespaces(stack):
                argv = ["nsenter", "--preserve-credentials"]
                argv += [f"--{kind}=/proc/self/fd/{fd}" for kind, fd in namespaces.items()]
            else:
                processes.terminate([self._find_process("uplink"), *self.layout.list_members()])
                argv = list(NEW_NAMESPACES)
            argv += [
                sys.executable,
                "-S",
                "-m",
                "kilonova.rootless.supervisor",
                *map(str, (*self.layout, listener.fileno())),
            ]
            env = {"PATH": get_search_path(), "PYTHONPATH": str(Path(__file__).parents[2]), "LC_ALL": "C.UTF-8"}
            fds = [listener.fileno(), *namespaces.values()]
            processes.start(argv, self.layout.get_record_path("keeper"), self.layout.get_log_path("keeper"), env, fds)
        try:
            self._connect_to_supervisor().close()
        except OSError:
            raise self.build_start_error("keeper") from None

    def _open_existing_namespaces(self, stack: ExitStack) -> dict[str, int]:
        """Open the Linux namespaces of the rootless namespace through any process still in them, such as a guest."""
        for member in self.layout.list_members():
            with suppress(FileNotFoundError, ProcessLookupError, PermissionError):  # it has just ended
                mount = stack.enter_context(open(f"/proc/{member.pid}/ns/mnt", "rb")).fileno()  # noqa: SIM115
                net = stack.enter_context(get_path_in_process(member, OUTER_NETWORK).open("rb")).fileno()
                original = get_path_in_process(member, MOUNTS).read_text() == os.readlink(f"/proc/self/fd/{mount}")
                if original and get_path_in_process(member, READY).exists() and member.is_running():
                    user = fcntl.ioctl(net, _NS_GET_USERNS)
                    stack.callback(os.close, user)
                    return {"user": user, "mount": mount, "net": net}
        return {}
