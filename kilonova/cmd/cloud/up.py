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
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, replace
from ipaddress import ip_network
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kilonova import __version__
from kilonova.cmd.support import certificate, nova_twin, qemu_guests, running_options, state_dir, up_option_types
from kilonova.cmd.support.banner import build_banner
from kilonova.cmd.support.client_files import write_client_files
from kilonova.cmd.support.detach import run_in_background
from kilonova.cmd.support.listening_port import AddressInUse, find_free_port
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
    QEMU,
    SIMULATED,
    TWIN_OPTIONS,
    AllInOneSettings,
    Certificate,
    Secrets,
)
from kilonova.conf.errors import ConfigError
from kilonova.core import clock, errors, garbage_collection, ids, log
from kilonova.core.concurrency import run_token, threads
from kilonova.http.server.sockets import get_systemd_port

if TYPE_CHECKING:
    from kilonova.conf.cloud_file import CloudFile
    from kilonova.conf.twin import Twin
    from kilonova.wiring.process_components import Cloud

_started = clock.monotonic()
_FILE_LOGGERS = ("kilonova.conf.review", "kilonova.core.log", "kilonova.http.policy_files")
_START_LOGGERS = ("kilonova.agent.provider_config", "kilonova.all_in_one.assembly")
_PRELOAD_AFTER = 2.0
"""Seconds in which the first requests load what they need. Then the rest is loaded, before an upgrade replaces it."""
_MIN_OPEN_FILES = 256
"""An idle cloud has 80 open files, mostly databases. Client connections may use half of the limit."""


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
        type=up_option_types.parse_port,
        default=DEFAULT_PORT,
        help="port to listen on; 0 takes a free one (default %(default)s)",
    )
    add("--lab", action="store_true", help="offer reset, snapshots and faults to administrators on any --host")
    certificate.configure(parser)
    state_dir.configure(parser)
    text = "kind of guests: qemu runs real virtual machines, without root; first start only (default simulated)"
    add("--guests", choices=(SIMULATED, QEMU), help=text)
    text = f"number of hypervisors (default: as last time, or {DEFAULT_HOSTS}; with QEMU guests 1)"
    add("--hosts", type=up_option_types.parse_host_count, metavar="N", help=text)
    public = f"{DEFAULT_PUBLIC_CIDR}; with QEMU guests {LOOPBACK_PUBLIC_CIDR}"
    for name, default in (("private", DEFAULT_PRIVATE_CIDR), ("public", public)):
        text = f"address range of the {name} network; first start only (default {default})"
        add(f"--{name}-cidr", type=up_option_types.parse_network, metavar="CIDR", help=text)
    add(
        "--admin-password",
        type=up_option_types.parse_password,
        metavar="TEXT",
        help="set the password of admin (default: generated)",
    )
    add(
        "--seed",
        type=up_option_types.parse_seed,
        metavar="N",
        help="random seed: the same requests then give the same ids, server passwords and hosts",
    )
    text = "YAML file with the cloud's region, hosts, flavors, images, networks, security groups, projects and more"
    add("--cloud-file", type=Path, metavar="FILE", help=text)
    add("--fresh", action="store_true", help="erase the cloud in the state directory and start a new one")
    text = "run in the background; return when the cloud is ready, or at once if it runs with these options"
    add("-d", "--detach", action="store_true", help=text)
    add(
        "--config-file",
        type=Path,
        action="append",
        default=[],
        metavar="FILE",
        help="configuration file in nova.conf format; repeatable",
    )
    nova_twin.configure(parser)


def run(arguments: argparse.Namespace) -> int:
    """Check the options, start the cloud, print its URL, and stop it after a signal."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if 0 <= limit < _MIN_OPEN_FILES:
        raise FileLimitTooLow(needed=_MIN_OPEN_FILES, limit=limit)
    config_files = tuple(_require_readable(path.absolute()) for path in arguments.config_file)
    own_certificate = certificate.from_arguments(arguments)
    path = state_dir.get_path(arguments)
    if url := running_options.find_matching_cloud(arguments, path):  # before the port, which that cloud may have
        print(f"Kilonova {__version__} already runs at {url} with these options.\nready")
        return 0
    port = get_systemd_port() or find_free_port(arguments.host, arguments.port)
    nova_twin.check_arguments(arguments, path)
    _check_guests(arguments, path)
    file = _read_cloud_file(arguments, path)
    if arguments.fresh:
        _choose_options(arguments, path, {}, file)  # refuse them before anything is erased

    def choose_certificate(folder: Path) -> Certificate | None:
        return certificate.ensure_generated(folder / "tls", arguments.host) if arguments.tls else own_certificate

    def try_twin(options: Path, twin: Twin) -> None:
        _try_files(arguments, file, path, (options, *config_files), choose_certificate, twin)

    def acquire() -> tuple[StateDir, list[str]]:
        if arguments.from_nova:
            return nova_twin.create(arguments, path, try_twin)
        if arguments.cloud_file or (arguments.fresh and config_files):
            _try_files(arguments, file, path, config_files, choose_certificate)
        return state_dir.acquire(path, fresh=arguments.fresh), []

    def serve(become_ready: Callable[[], None]) -> int:
        os.umask(0o077)  # databases and logs are for their owner only
        directory, heading = acquire()
        with directory:
            settings = _build_settings(arguments, directory, port, config_files, file)
            settings = replace(settings, certificate=choose_certificate(path))
            try:
                return _serve(settings, directory, become_ready, heading, arguments)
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


def _read_cloud_file(arguments: argparse.Namespace, path: Path) -> CloudFile | None:
    """Return the cloud file of the command line, or else the one that the cloud got last. Raises CloudFileInvalid."""
    stored = {} if arguments.fresh else state_dir.read_stored_state(path)
    if not (arguments.cloud_file or "cloud_file_text" in stored):
        return None
    from kilonova.conf import cloud_file

    if arguments.cloud_file:
        return cloud_file.read(arguments.cloud_file)
    return cloud_file.parse(stored.get("cloud_file", "state.json"), stored["cloud_file_text"])


def _try_files(
    arguments: argparse.Namespace,
    file: CloudFile | None,
    path: Path,
    config_files: tuple[Path, ...],
    choose_certificate: Callable[[Path], Certificate | None],
    twin: Twin | None = None,
) -> None:
    """Start a temporary cloud with the user's files, so that a mistake in them leaves the real cloud untouched."""
    from kilonova.all_in_one.up_process import try_settings

    stored = {} if arguments.fresh else state_dir.read_stored_state(path)
    use_qemu = stored.get("guests", arguments.guests) == QEMU
    if use_qemu and file and file.hosts:
        raise file.fail(file.declared, "hosts with QEMU guests cannot be declared: use --hosts", "hosts")
    options = _choose_options(arguments, path, stored, file)
    secrets = Secrets(*(ids.new_password() for _ in range(4)))
    with tempfile.TemporaryDirectory(prefix="kilonova-") as folder:
        settings = AllInOneSettings(
            DEFAULT_HOST,
            DEFAULT_PORT,
            Path(folder),
            **options,
            secrets=secrets,
            config_files=config_files,
            cloud_file=file,
            certificate=choose_certificate(Path(folder)),
            twin=twin,
        )
        logging.disable()  # the real start reports the same warnings
        try:
            with _translate_start_errors(settings):
                try_settings(settings)
        finally:
            logging.disable(logging.NOTSET)


def _serve(
    settings: AllInOneSettings,
    directory: StateDir,
    become_ready: Callable[[], None],
    heading: list[str],
    arguments: argparse.Namespace,
) -> int:
    stopped, summary = _stop_on_signals(), running_options.summarize(arguments)
    gc.disable()  # collection takes a tenth of the start-up time and finds hardly any garbage
    notices: list[logging.LogRecord] = []
    with _translate_start_errors(settings), log.copy_records(notices):
        cloud = threads.guard_start_up(lambda: _build(settings))
    if settings.cloud_file and settings.apply_cloud_file:  # it agrees with the cloud, so later starts use it too
        file = {"cloud_file": settings.cloud_file.name, "cloud_file_text": settings.cloud_file.text}
        with _translate_start_errors(settings):
            directory.write("state.json", (directory.read("state.json") or {}) | file)
    if cloud.only_files:
        run_token.enable_if_gil()
    try:
        with _translate_start_errors(settings), log.copy_records(notices):
            threads.guard_start_up(cloud.start)
            garbage_collection.tune()
            authority = settings.certificate.authority if settings.certificate else None
            write_client_files(
                directory.path, cloud.base_url, settings.secrets, authority, settings.project, settings.region
            )
            process = {"pid": os.getpid(), "url": cloud.base_url, "host": settings.host, "hosts": settings.hosts}
            given = settings.config_files[1:] if settings.twin else settings.config_files
            if options := "".join(f" --config-file {shlex.quote(str(path))}" for path in given):
                process["config_options"] = options
            if options := _format_listen_options(arguments):
                process["listen_options"] = options
            directory.write("process.json", process | summary)
        lines = heading + build_banner(
            settings, cloud.base_url, clock.monotonic() - _started, detached=arguments.detach
        )
        lines[-1:-1] = _format_notices(notices, settings.config_files)
        print("\n".join(lines) + "\n", end="", flush=True)  # one write, so that `| head -1` does not end the cloud
        become_ready()
        if not stopped.wait(_PRELOAD_AFTER):
            cloud.preload()
        stopped.wait()
    finally:
        cloud.stop()
        directory.remove("process.json")
    threads.check()
    return 0


def _format_listen_options(arguments: argparse.Namespace) -> str:
    """Return the given options for the address, TLS and the lab, quoted for a shell."""
    values = {
        "host": None if arguments.host == DEFAULT_HOST else arguments.host,
        "port": None if arguments.port == DEFAULT_PORT else arguments.port,
        "tls-cert": arguments.tls_cert and arguments.tls_cert.absolute(),
        "tls-key": arguments.tls_key and arguments.tls_key.absolute(),
    }
    options = "".join(f" --{name} {shlex.quote(str(value))}" for name, value in values.items() if value is not None)
    return options + "".join(f" --{name}" for name in ("tls", "lab") if getattr(arguments, name))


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
    from kilonova.sql.error_kinds import format_error, is_database_error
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


def _build(settings: AllInOneSettings) -> Cloud:
    """Assemble the cloud without starting it."""
    from kilonova.all_in_one.up_process import all_in_one

    return all_in_one(settings)


def _choose_options(
    arguments: argparse.Namespace, path: Path, stored: dict[str, Any], file: CloudFile | None
) -> dict[str, Any]:
    """Return the options that state.json keeps: from the command line, or as they are stored, or their defaults.

    Raises OverlappingNetworks, CloudFileInvalid or StateDirDamaged.
    """
    use_qemu = stored.get("guests", arguments.guests) == QEMU
    public = LOOPBACK_PUBLIC_CIDR if use_qemu else DEFAULT_PUBLIC_CIDR
    hosts = int(stored.get("hosts", 1 if use_qemu else DEFAULT_HOSTS))
    private = arguments.private_cidr or stored.get("private_cidr", DEFAULT_PRIVATE_CIDR)
    public = arguments.public_cidr or stored.get("public_cidr", public)
    try:
        overlap = ip_network(private).overlaps(ip_network(public))
    except ValueError as error:
        raise state_dir.StateDirDamaged(path=str(path / "state.json"), reason=error) from error
    if overlap:
        raise OverlappingNetworks(private=private, public=public)
    has_ranges = arguments.private_cidr or arguments.public_cidr
    if file and not file.keeps_default_networks and has_ranges and "hosts" not in stored:
        cause = "the file omits the initial networks, so --private-cidr and --public-cidr cannot be given"
        raise file.fail(file.declared, cause, "networks" if file.declared.defaults else "defaults")
    return {
        "private_cidr": private,
        "public_cidr": public,
        "hosts": file.count_hosts(arguments.hosts, hosts) if file else arguments.hosts or hosts,
    }


def _build_settings(
    arguments: argparse.Namespace,
    directory: StateDir,
    port: int,
    config_files: tuple[Path, ...],
    file: CloudFile | None,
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
    options = _choose_options(arguments, directory.path, stored, file)
    if twin := nova_twin.read(directory.path):
        options["hosts"], config_files = twin.host_count, (directory.path / TWIN_OPTIONS, *config_files)
    state = stored | options
    if file and file.hosts:  # the number applies again if a later file declares no hosts
        state["hosts"] = stored.get("hosts", DEFAULT_HOSTS)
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
        **options,
        secrets=secrets,
        config_files=config_files,
        reset_admin=arguments.admin_password is not None,
        checked=save_state,
        seed=arguments.seed,
        use_qemu=use_qemu,
        cloud_file=file,
        apply_cloud_file=arguments.cloud_file is not None,
        twin=twin,
        lab=arguments.lab,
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


def _require_readable(path: Path) -> Path:
    try:
        with open(path, "rb"):
            return path
    except OSError as error:
        raise ConfigFileUnreadable(path=str(path), reason=(error.strerror or str(error)).lower()) from error
