"""`nova-compute`, `nova-conductor`, `nova-scheduler` and the console proxies: start a service with Nova's options."""

from __future__ import annotations

import argparse
import logging
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.nova import global_options
from kilonova.cmd.support import service_process
from kilonova.cmd.support.config_options import print_notice
from kilonova.conf.errors import ConfigError
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import KilonovaError
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.conf.review import Review
    from kilonova.wiring.process_components import Cloud

LOG = logging.getLogger(__name__)


@dataclass(frozen=True)
class Program:
    """One of Nova's services.

    service: the `kilonova` command that it runs.
    listen: of a console proxy, the start of the keys of its `_host` and `_port` options.
    """

    service: str
    listen: str = ""


PROGRAMS: Final = {
    "nova-compute": Program("agent"),
    "nova-conductor": Program("conductor"),
    "nova-scheduler": Program("scheduler"),
    "nova-novncproxy": Program("consoleproxy", "vnc.novncproxy"),
    "nova-spicehtml5proxy": Program("consoleproxy", "spice.html5proxy"),
    "nova-serialproxy": Program("consoleproxy", "serial_console.serialproxy"),
}
_PROXY_OPTIONS: Final = ("ssl_only", "cert", "key", "source_is_ipv6", "web", "daemon")


def run(name: str, words: Sequence[str]) -> int:
    """Run one of `PROGRAMS` until a signal stops it, and return the exit code."""
    from kilonova.conf.config_files import add_location

    program = PROGRAMS[name]
    arguments = _build_parser(name, program).parse_args(words)
    files = []
    try:
        files = global_options.list_files(name, arguments)
        conf, findings = _load(name, arguments)
        build = _choose_builder(program, arguments)
        on_hangup = [partial(_reload_logging, name, arguments)]
        return service_process.serve(
            program.service, conf, findings, build, on_hangup, getattr(arguments, "instance", 1)
        )
    except (KilonovaError, ConfigError) as error:
        print_notice(f"{name}: {to_printable(add_location(str(error), files), keep_lines=True)}")
        return 1


def _build_parser(name: str, program: Program) -> argparse.ArgumentParser:
    parser = global_options.build_parser(name, f"Run `kilonova {program.service}` with Nova's options.")
    add = parser.add_argument
    if program.service in ("conductor", "scheduler"):
        service_process.add_instance_option(parser)
    if program.listen:
        group, _, prefix = program.listen.partition(".")
        for part in ("host", "port"):
            add(f"--{group}-{prefix}_{part}", f"--{prefix}_{part}", dest=part, help=f"{part} to listen on")
        global_options.add_switch(parser, "ssl_only", "serve HTTPS with --cert and --key")
        add("--cert", metavar="FILE", help="certificate for --ssl_only")
        add("--key", metavar="FILE", help="private key of the certificate, unless --cert has it")
        global_options.add_switch(parser, "source_is_ipv6", "listen on the IPv6 address of the host name")
        add("--web", metavar="DIR", help="has no effect, because the proxy serves its own pages")
        global_options.add_switch(parser, "daemon", "not supported")
        add("--record", metavar="FILE", help="not supported")
    return parser


def _load(name: str, arguments: argparse.Namespace) -> tuple[Any, Review]:
    """Load and review the configuration. Options of the command line replace those of the files. Raises ConfigError."""
    from kilonova.conf.load import load
    from kilonova.conf.review import review

    program, files = PROGRAMS[name], global_options.list_files(name, arguments)
    if not files:
        raise ConfigError("There is no configuration: create /etc/nova/nova.conf, or give --config-file.")
    conf = load(files, global_options.read_log_options(arguments), warn=False)
    if conf.log_dir and not conf.log_file:
        conf.set_override("log_file", f"{name}.log")
    if program.service == "agent" and not conf.compute_driver:
        raise ConfigError("[DEFAULT] compute_driver must be set, for example to libvirt.LibvirtDriver.")
    applied = _apply_proxy_options(program, conf, arguments) if program.listen else set()
    findings = review(conf, (program.service,))
    findings = replace(findings, findings=tuple(one for one in findings.findings if one.key not in applied))
    findings.require_usable()
    return conf, findings


def _apply_proxy_options(program: Program, conf: Any, arguments: argparse.Namespace) -> set[str]:
    """Read Nova's options of a console proxy into `conf`, and return the keys that need no review."""
    from kilonova.conf.applications import DECLARED
    from kilonova.conf.config_files import escape, format_key, read_assignments, read_value
    from kilonova.conf.nova_options import add_deprecated_names, build_option
    from kilonova.wiring.consoleproxy import use_proxy_certificate

    keys = {part: f"{program.listen}_{part}" for part in ("host", "port")}
    keys |= {name: f"DEFAULT.{name}" for name in _PROXY_OPTIONS}
    assignments = read_assignments(conf.config_file)
    for flag, key in keys.items():
        section, _, option = key.partition(".")
        group = None if section == "DEFAULT" else section
        if key not in DECLARED:
            conf.register_opts(add_deprecated_names(section, [build_option(key)]), group=group)
        if (given := getattr(arguments, flag)) is not None:
            try:
                conf.set_override(option, escape(given), group=group)
            except ValueError as error:
                raise ConfigError(f"--{option} cannot be {given!r}: {error}.") from None
        read_value(conf, key, assignments)
    if conf.daemon:
        raise ConfigError(f"{format_key('DEFAULT.daemon')} is not supported: the proxy runs in the foreground.")
    if arguments.record:
        raise ConfigError("--record is not supported, because console sessions are not recorded.")
    if conf.ssl_only and (arguments.cert or not conf.http.cert_file):
        use_proxy_certificate(conf)
    if (arguments.cert or arguments.key) and not conf.ssl_only:
        raise ConfigError("--cert and --key need --ssl_only, because one port cannot serve both HTTP and HTTPS.")
    proxies = (one.listen for one in PROGRAMS.values() if one.listen)
    addresses = {f"{listen}_{part}" for listen in proxies for part in ("host", "port")}
    return addresses | {
        "DEFAULT.source_is_ipv6",
        "DEFAULT.ssl_only",
        *(["DEFAULT.cert", "DEFAULT.key"] * conf.ssl_only),
    }


def _choose_builder(program: Program, arguments: argparse.Namespace) -> Callable[[Any], Cloud]:
    if program.service == "agent":
        from kilonova.wiring.agent import AgentBuilder

        return AgentBuilder()
    if program.service == "conductor":
        from kilonova.wiring.conductor import create_conductor_service

        return partial(create_conductor_service, instance=arguments.instance)
    if program.service == "scheduler":
        from kilonova.wiring.scheduler import create_scheduler_service

        return partial(create_scheduler_service, instance=arguments.instance)
    return partial(_build_proxy, program, arguments)


def _build_proxy(program: Program, arguments: argparse.Namespace, conf: Any) -> Cloud:
    from kilonova.wiring.consoleproxy import create_consoleproxy_service

    if arguments.web:
        LOG.info("--web has no effect: the console proxy serves its own pages.")
    group, _, prefix = program.listen.partition(".")
    host, port = conf[group][f"{prefix}_host"], conf[group][f"{prefix}_port"]
    if conf.source_is_ipv6:
        with suppress(OSError):  # the host has no IPv6 address
            host = socket.getaddrinfo(host, port, socket.AF_INET6)[0][4][0]
    return create_consoleproxy_service(conf, host, port)


def _reload_logging(name: str, arguments: argparse.Namespace) -> None:
    """Apply the logging options that the files have now, and reopen the log file. Nova does this on SIGHUP."""
    from kilonova.core import log

    log.setup(_load(name, arguments)[0], f"kilonova-{PROGRAMS[name].service}")
    LOG.info("The logging options were read again. Other options need a restart.")
