"""`kilonova up`: runs a whole cloud in this process.

The options, the port, the prerequisites of QEMU guests and the state directory are checked before anything is created.
"""

from __future__ import annotations

import argparse
import errno
import gc
import logging
import os
import re
import resource
import shlex
import signal
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, replace
from ipaddress import IPv4Network, ip_network
from pathlib import Path
from typing import TYPE_CHECKING

from kilonova.cmd.support import certificate, qemu_guests, state_dir
from kilonova.cmd.support.banner import build_banner
from kilonova.cmd.support.client_files import write_client_files
from kilonova.cmd.support.detach import run_in_background
from kilonova.cmd.support.signals import SignalEvent
from kilonova.cmd.support.state_dir import StateDir
from kilonova.conf.all_in_one import (
    DEFAULT_HOST,
    DEFAULT_HOSTS,
    DEFAULT_PORT,
    DEFAULT_PRIVATE_CIDR,
    DEFAULT_PUBLIC_CIDR,
    LOOPBACK_PUBLIC_CIDR,
    MAX_QEMU_HOSTS,
    MAX_SEED,
    QEMU,
    SIMULATED,
    AllInOneSettings,
)
from kilonova.conf.errors import ConfigError
from kilonova.core import clock, errors, log
from kilonova.core.concurrency import run_token, threads
from kilonova.http.server.sockets import get_systemd_port

if TYPE_CHECKING:
    from kilonova.wiring import Cloud

_started = clock.monotonic()
_FILE_LOGGERS = ("kilonova.conf.review", "kilonova.core.log", "kilonova.http.policy_files")
_START_LOGGERS = ("kilonova.agent.provider_config", "kilonova.wiring.standalone.all_in_one")
_MIN_OPEN_FILES = 256
"""An idle cloud has 80 open files, mostly databases. Client connections may use half of the limit."""


class AddressInUse(errors.Conflict):
    code = "address_taken"
    message = "Port {port} of {host} is taken: stop what listens there, or choose another port with --port."


class AddressUnusable(errors.Invalid):
    code, message = "address_unusable", "Kilonova cannot listen on port {port} of {host}: {reason}."


class ImmutableOptionChanged(errors.Conflict):
    code = "fixed_at_first_start"
    message = "The cloud in {path} was created with {option} {known}: omit the option, or erase the cloud with --fresh."


class OverlappingNetworks(errors.Invalid):
    code, message = "overlapping_networks", "--private-cidr {private} and --public-cidr {public} overlap."


class QemuOptionInvalid(errors.Invalid):
    code, message = "unfit_for_real_guests", "With QEMU guests, {reason}."


class ConfigFileUnreadable(errors.Invalid):
    code, message = "no_such_config_file", "The configuration file {path} cannot be read: {reason}."


class StartFailed(errors.Unavailable):
    code, message = "cannot_start", "The cloud in {path} cannot start: {reason}."


class FileLimitTooLow(errors.Unavailable):
    code = "too_few_files"
    message = "A cloud needs at least {needed} open files, but the limit is {limit}: raise it with `ulimit -n`."


class ConfigurationInvalid(errors.Invalid):
    code, message = "bad_configuration", "The configuration cannot be used."


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the command-line options of `kilonova up` to its argument parser."""
    add = parser.add_argument
    add("--host", default=DEFAULT_HOST, metavar="ADDRESS", help="address to listen on (default %(default)s)")
    add(
        "--port",
        type=_parse_port,
        default=DEFAULT_PORT,
        help="port to listen on; 0 takes a free one (default %(default)s)",
    )
    certificate.configure(parser)
    state_dir.configure(parser)
    text = "kind of guests: qemu runs real virtual machines, without root; first start only (default simulated)"
    add("--guests", choices=(SIMULATED, QEMU), help=text)
    text = f"number of hypervisors (default: as last time, or {DEFAULT_HOSTS}; with QEMU guests 1)"
    add("--hosts", type=_parse_host_count, metavar="N", help=text)
    public = f"{DEFAULT_PUBLIC_CIDR}; with QEMU guests {LOOPBACK_PUBLIC_CIDR}"
    for name, default in (("private", DEFAULT_PRIVATE_CIDR), ("public", public)):
        text = f"address range of the {name} network; first start only (default {default})"
        add(f"--{name}-cidr", type=_parse_network, metavar="CIDR", help=text)
    add("--admin-password", type=_parse_password, metavar="TEXT", help="set the password of admin (default: generated)")
    add(
        "--seed",
        type=_parse_seed,
        metavar="N",
        help="random seed: the same requests then give the same ids, server passwords and hosts",
    )
    add("--fresh", action="store_true", help="erase the cloud in the state directory and start a new one")
    add("--detach", action="store_true", help="run in the background; return when the cloud is ready")
    add(
        "--config-file",
        type=Path,
        action="append",
        default=[],
        metavar="FILE",
        help="configuration file in nova.conf format; repeatable",
    )


def run(arguments: argparse.Namespace) -> int:
    """Check the options, start the cloud, print its URL, and stop it after a signal."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= limit < _MIN_OPEN_FILES:
        raise FileLimitTooLow(needed=_MIN_OPEN_FILES, limit=limit)
    config_files = tuple(_require_readable(path.absolute()) for path in arguments.config_file)
    own_certificate = certificate.from_arguments(arguments)
    port = get_systemd_port() or _find_free_port(arguments.host, arguments.port)
    path = state_dir.get_path(arguments)
    _check_guests(arguments, path)

    def serve(become_ready: Callable[[], None]) -> int:
        os.umask(0o077)  # databases and logs are for their owner only
        with state_dir.acquire(path, fresh=arguments.fresh) as directory:
            settings = _build_settings(arguments, directory, port, config_files)
            served_certificate = (
                certificate.ensure_generated(path / "tls", arguments.host) if arguments.tls else own_certificate
            )
            settings = replace(settings, certificate=served_certificate)
            try:
                return _serve(settings, directory, become_ready, arguments.detach)
            finally:
                for line in qemu_guests.release_if_idle(path) if qemu_guests.are_enabled(path) else ():
                    print(line)

    return run_in_background(serve, path / "kilonova.out") if arguments.detach else serve(lambda: None)


def _check_guests(arguments: argparse.Namespace, path: Path) -> None:
    """Check that --guests matches the cloud's first start and, for QEMU guests, that they can run as configured.

    Raises ImmutableOptionChanged, QemuOptionInvalid or MachineNotReady.
    """
    stored = {} if arguments.fresh else state_dir.read_stored_state(path)
    guests = stored.get("guests", SIMULATED) if "hosts" in stored else arguments.guests
    if arguments.guests not in (None, guests):
        raise ImmutableOptionChanged(path=str(path), option="--guests", known=guests)
    if guests != QEMU:
        return
    from kilonova.cmd.support import qemu_prerequisites
    from kilonova.rootless import uplink

    if (arguments.hosts or 1) > MAX_QEMU_HOSTS:
        raise QemuOptionInvalid(reason=f"--hosts can be at most {MAX_QEMU_HOSTS}")
    for name, loopback in (("private", "127.0.0.0/8"), ("public", "127.0.0.0/24")):
        for reserved in (loopback, "169.254.0.0/16", uplink.NETWORK):
            if (requested := getattr(arguments, f"{name}_cidr")) and ip_network(requested).overlaps(
                ip_network(reserved)
            ):
                raise QemuOptionInvalid(reason=f"--{name}-cidr must lie outside {reserved}")
    if stored.get("path") not in (None, str(path.resolve())):  # disks and domains contain absolute paths
        raise QemuOptionInvalid(reason=f"the state directory cannot be moved or copied: it belongs in {stored['path']}")
    qemu_prerequisites.require(path)


def _serve(settings: AllInOneSettings, directory: StateDir, become_ready: Callable[[], None], detached: bool) -> int:
    stopped = _stop_on_signals()
    gc.disable()  # collection takes a tenth of the start-up time and finds hardly any garbage
    notices: list[logging.LogRecord] = []
    with _translate_start_errors(settings), log.copy_records(notices):
        cloud = threads.guard_start_up(lambda: _build(settings))
    if cloud.only_files:
        run_token.enable()
    try:
        with _translate_start_errors(settings), log.copy_records(notices):
            threads.guard_start_up(cloud.start)
            _tune_garbage_collection()
            authority = settings.certificate.authority if settings.certificate else None
            write_client_files(directory.path, cloud.base_url, settings.secrets, authority)
            process = {"pid": os.getpid(), "url": cloud.base_url, "host": settings.host, "hosts": settings.hosts}
            if options := "".join(f" --config-file {shlex.quote(str(path))}" for path in settings.config_files):
                process["config_options"] = options
            directory.write("process.json", process)
        lines = build_banner(settings, cloud.base_url, clock.monotonic() - _started, detached=detached)
        print(*lines[:-1], *_format_notices(notices, settings.config_files), lines[-1], sep="\n", flush=True)
        become_ready()
        stopped.wait()
    finally:
        cloud.stop()
        directory.remove("process.json")
    threads.check()
    return 0


def _format_notices(records: list[logging.LogRecord], files: Sequence[Path]) -> list[str]:
    """Return the lines for the log records that are also printed, as users may not read the log."""
    from kilonova.conf.config_files import add_location

    lines = []
    for record in records:
        text, is_warning = record.getMessage(), record.levelno >= logging.WARNING
        if record.name in _FILE_LOGGERS:
            lines.append(f"{'Warning' if is_warning else 'Note'}: {text}")
        elif is_warning and (record.name in _START_LOGGERS or re.search(r"\[\w+\] \w|\.yaml:\d+: ", text)):
            lines.append(f"Warning: {add_location(text, files)}")
    return list(dict.fromkeys(lines))


@contextmanager
def _translate_start_errors(settings: AllInOneSettings) -> Iterator[None]:
    """Convert configuration, operating system and database errors during start-up into one-sentence errors.

    Raises ConfigurationInvalid, AddressInUse or StartFailed.
    """
    from kilonova.sql.connectivity import format_error, is_database_error
    from kilonova.sql.transient_errors import to_try_again

    try:
        yield
    except (ConfigError, errors.Invalid) as error:
        from kilonova.conf.config_files import add_location

        text = add_location(str(error), settings.config_files)
        if isinstance(error, errors.Invalid) and text == str(error):
            raise
        raise ConfigurationInvalid(text) from error
    except Exception as error:
        if isinstance(error, OSError) and error.errno == errno.EADDRINUSE:  # taken after the check
            raise AddressInUse(host=settings.host, port=settings.port) from error
        if not isinstance(error, OSError) and not is_database_error(error) and to_try_again(error) is None:
            raise
        name = f" ({error.filename})" if isinstance(error, OSError) and error.filename else ""
        exhausted = isinstance(error, MemoryError | RuntimeError | ImportError)
        reason = "the system is out of memory or threads" if exhausted else f"{format_error(error).lower()}{name}"
        raise StartFailed(path=str(settings.state_dir), reason=reason) from error


def _tune_garbage_collection() -> None:
    """Exclude objects created during start-up from garbage collection, and collect less often.

    Reference counts free nearly all objects of a request. With Python's defaults, the search for cycles takes a
    twentieth of the time of a busy cloud, and pauses it.
    """
    gc.freeze()
    gc.set_threshold(20_000, 20, 20)
    gc.enable()


def _build(settings: AllInOneSettings) -> Cloud:
    """Assemble the cloud without starting it."""
    from kilonova import wiring

    return wiring.all_in_one(settings)


def _build_settings(
    arguments: argparse.Namespace, directory: StateDir, port: int, config_files: tuple[Path, ...]
) -> AllInOneSettings:
    """Build the cloud's settings from the command line and state.json.

    The settings are stored only after all checks have succeeded.
    """
    stored = directory.read("state.json") or {}
    for option, name in (("--private-cidr", "private_cidr"), ("--public-cidr", "public_cidr")):
        requested = getattr(arguments, name)
        if requested is not None and stored.get(name, requested) != requested:
            raise ImmutableOptionChanged(path=str(directory.path), option=option, known=stored[name])
    use_qemu = stored.get("guests", arguments.guests) == QEMU
    private = arguments.private_cidr or stored.get("private_cidr", DEFAULT_PRIVATE_CIDR)
    public = arguments.public_cidr or stored.get(
        "public_cidr", LOOPBACK_PUBLIC_CIDR if use_qemu else DEFAULT_PUBLIC_CIDR
    )
    try:
        overlap = ip_network(private).overlaps(ip_network(public))
    except ValueError as error:
        raise state_dir.StateDirDamaged(path=str(directory.path / "state.json"), reason=error) from error
    if overlap:
        raise OverlappingNetworks(private=private, public=public)
    hosts = int(arguments.hosts or stored.get("hosts", 1 if use_qemu else DEFAULT_HOSTS))
    state = stored | {"private_cidr": private, "public_cidr": public, "hosts": hosts}
    if use_qemu:
        state |= {"guests": QEMU, "path": str(directory.path.resolve())}
    secrets = state_dir.build_secrets(
        directory, admin_password=arguments.admin_password, cloud_exists="hosts" in stored
    )

    def save_state() -> None:
        for name, document in (("secrets.json", asdict(secrets)), ("state.json", state)):
            if directory.read(name) != document:
                directory.write(name, document)

    return AllInOneSettings(
        host=arguments.host,
        port=port,
        state_dir=directory.path,
        hosts=hosts,
        private_cidr=private,
        public_cidr=public,
        secrets=secrets,
        config_files=config_files,
        reset_admin=arguments.admin_password is not None,
        checked=save_state,
        seed=arguments.seed,
        use_qemu=use_qemu,
    )


def _stop_on_signals() -> SignalEvent:
    """Install signal handlers and return an event that the first SIGINT, SIGTERM or SIGHUP sets.

    A second signal exits the process immediately, which is safe.
    """
    stopped = SignalEvent()

    def handle(number: int, _frame: object) -> None:
        if stopped.is_set():
            os._exit(128 + number)
        stopped.set()

    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, handle)
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # `nohup` has set it to be ignored
        signal.signal(signal.SIGHUP, handle)
    return stopped


def _find_free_port(host: str, port: int) -> int:
    """Return `port` after checking that it is free on the host, or any free port if `port` is 0.

    Raises AddressInUse or AddressUnusable.
    """
    try:
        family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(address)
            probe.listen(1)  # with SO_REUSEADDR, `bind` succeeds on a port in use, and `listen` fails
            return int(probe.getsockname()[1])
    except UnicodeError as error:  # a label of the name is empty or too long
        raise AddressUnusable(host=host, port=port, reason="that is not a valid host name") from error
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise AddressInUse(host=host, port=port) from None
        reason = (error.strerror or str(error)).lower()
        raise AddressUnusable(host=host, port=port, reason=reason) from error


def _require_readable(path: Path) -> Path:
    try:
        with open(path, "rb"):
            return path
    except OSError as error:
        raise ConfigFileUnreadable(path=str(path), reason=(error.strerror or str(error)).lower()) from error


def _parse_port(text: str) -> int:
    if not text.isdecimal() or int(text) > 65535:
        raise argparse.ArgumentTypeError(f"{text} is not a port (0 to 65535)")
    return int(text)


def _parse_host_count(text: str) -> int:
    if not text.isdecimal() or not 1 <= int(text) <= 100_000:
        raise argparse.ArgumentTypeError(f"{text} is not a number of hypervisors (1 to 100000)")
    return int(text)


def _parse_seed(text: str) -> int:
    if not text.isdecimal() or int(text) > MAX_SEED:
        raise argparse.ArgumentTypeError(f"{text} is not a seed (a whole number from 0 to {MAX_SEED})")
    return int(text)


def _parse_network(text: str) -> str:
    try:
        network = ip_network(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text} is not a network: {error}") from error
    if not isinstance(network, IPv4Network) or network.prefixlen > 28:
        raise argparse.ArgumentTypeError(f"{text} is not an IPv4 network of at least 16 addresses")
    return str(network)


def _parse_password(text: str) -> str:
    if not text or not text.isprintable() or len(text) > 128:
        raise argparse.ArgumentTypeError("a password has 1 to 128 printable characters")
    return text
