"""Loads configuration files into an oslo.config object, and warns about options in them that have no effect.

Each application has an object of its own, because some groups have different options in Compute and in Placement. The
global object of oslo.config is never used. Options that are read often are copied into frozen settings at start.
"""

from __future__ import annotations

import json
import logging
import os
import re
import socket
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from oslo_config import cfg

from kilonova.conf import (
    api,
    application_credential,
    archive,
    compute,
    consoles,
    database,
    default,
    embedded,
    filter_scheduler,
    http_server,
    libvirt,
    libvirt_migration,
    live_migration,
    middleware,
    notifications,
    pci,
    periodic_tasks,
    placement_api,
    prometheus,
    quota,
    reconcilers,
    scheduler,
    service_clients,
    simulated,
)
from kilonova.conf.deprecated_names import DEPRECATED_NAMES, add_deprecated_names
from kilonova.core import log

LOG = logging.getLogger(__name__)

Options = Mapping[str, tuple[cfg.Opt, ...]]

_SHARED: Options = {
    "http": http_server.OPTS,
    "oslo_middleware": middleware.OSLO_MIDDLEWARE,
    "cors": middleware.CORS,
    "prometheus": prometheus.OPTS,
}

COMPUTE: Options = {
    **_SHARED,
    "DEFAULT": (*default.OPTS, *periodic_tasks.OPTS, *libvirt.DEFAULT, *live_migration.DEFAULT),
    "api": api.OPTS,
    "api_database": database.OPTS,
    "application_credential": application_credential.OPTS,
    "archive": archive.OPTS,
    "reconcilers": reconcilers.OPTS,
    "cinder": service_clients.CINDER,
    "console": consoles.PROXY,
    "consoleauth": consoles.AUTH,
    "cyborg": service_clients.CYBORG,
    "embedded": embedded.OPTS,
    "compute": compute.OPTS,
    "database": database.OPTS,
    "filter_scheduler": filter_scheduler.OPTS,
    "glance": service_clients.GLANCE,
    "image_cache": libvirt.IMAGE_CACHE,
    "ironic": service_clients.IRONIC,
    "keystone": service_clients.KEYSTONE,
    "libvirt": (*libvirt.OPTS, *libvirt_migration.OPTS, *live_migration.LIBVIRT),
    "manila": service_clients.MANILA,
    "metrics": filter_scheduler.METRICS,
    "mks": consoles.MKS,
    "pci": pci.OPTS,
    "neutron": service_clients.NEUTRON,
    "notifications": notifications.OPTS,
    "oslo_messaging_notifications": notifications.MESSAGING,
    "placement": service_clients.PLACEMENT,
    "quota": quota.OPTS,
    "scheduler": scheduler.OPTS,
    "serial_console": consoles.SERIAL,
    "service_user": service_clients.SERVICE_USER,
    "simulated": simulated.OPTS,
    "spice": consoles.SPICE,
    "vendordata_dynamic_auth": service_clients.VENDORDATA_DYNAMIC_AUTH,
    "vnc": consoles.VNC,
    "workarounds": filter_scheduler.WORKAROUNDS,
}

PLACEMENT: Options = {
    **_SHARED,
    "DEFAULT": (default.STATE_PATH, default.SQLITE_SYNCHRONOUS),
    "api": placement_api.API,
    "placement": placement_api.OPTS,
    "placement_database": database.OPTS,
}

APPLICATIONS: Mapping[str, Options] = {"compute": COMPUTE, "placement": PLACEMENT}

# Groups whose options are registered by libraries, some only when they are used.
_LIBRARY_GROUPS = frozenset((
    "keystone_authtoken", "oslo_policy",
    "oslo_messaging_rabbit", "oslo_messaging_metrics", "oslo_messaging_tracing",
))  # fmt: skip
_NOT_NEEDED: Mapping[tuple[str, str], str] = {
    ("DEFAULT", "heal_instance_info_cache_interval"): "the network service reports changes, and conductors check ports",
    ("DEFAULT", "instance_delete_interval"): "conductors repeat deletions until they are done",
    ("DEFAULT", "maximum_instance_delete_attempts"): "conductors repeat deletions until they are done",
    ("DEFAULT", "running_deleted_instance_poll_interval"): "sync_power_state_interval is for all guests",
    ("DEFAULT", "scheduler_instance_sync_interval"): "schedulers read the databases",
    ("DEFAULT", "sync_power_state_pool_size"): "conductors ask an agent for all its guests at once",
    ("DEFAULT", "stale_share_access_reconcile_interval"): "conductors remove stale access each minute",
    ("placement_database", "sync_on_startup"): "every start brings the tables up to date",
    ("workarounds", "optimize_for_wide_provider_trees"): "the search for candidates is always pruned",
    ("workarounds", "disable_group_policy_check_upcall"): "conductors check server groups, not compute hosts",
}
"""Options of OpenStack that are not needed here, with the reason."""

_LIBRARY_DEFAULTS = frozenset(("control_exchange", "executor_thread_pool_size", "rpc_ping_enabled"))
_CREDENTIALS = frozenset((
    "auth_type", "auth_section", "auth_url", "system_scope", "domain_id", "domain_name", "project_id", "project_name",
    "project_domain_id", "project_domain_name", "trust_id", "default_domain_id", "default_domain_name", "user_id",
    "username", "user_domain_id", "user_domain_name", "password", "application_credential_id",
    "application_credential_secret", "application_credential_name",
))  # fmt: skip


class ConfigError(ValueError):
    """The configuration is invalid. The message is one sentence for the operator."""


def load(
    files: Iterable[str | Path] = (),
    overrides: Mapping[str, Any] | None = None,
    *,
    application: str = "compute",
    warn: bool = True,
) -> cfg.ConfigOpts:
    """Load and validate an application's options: defaults, then the files in order, then `overrides`.

    overrides: values by `"group.name"` or `"name"`.
    warn: log each option in the files that has no effect. All declared options are validated here, not at first use.
    Raises ConfigError, which names the wrong file or option.
    """
    paths = [str(path) for path in files]
    conf = cfg.ConfigOpts()
    log.register(conf)
    rows = APPLICATIONS[application]
    for group, options in rows.items():
        conf.register_opts(add_deprecated_names(group, options), group=None if group == "DEFAULT" else group)
    _read_files(conf, paths)
    if application == "compute":
        conf.set_default("host", socket.gethostname())
        conf.set_default("my_ip", _detect_my_ip())
    for key, value in (overrides or {}).items():
        group, _, name = key.rpartition(".")
        _override(conf, group or None, name, value)
    _validate(conf, rows)
    if warn:
        warn_ignored_options(paths, application=application)
    return conf


def _read_files(conf: cfg.ConfigOpts, paths: list[str]) -> None:
    """Parse the configuration files into `conf`.

    Raises ConfigError, which never quotes a line, because the line could contain a secret.
    """
    for path in filter(os.path.isfile, paths):
        with suppress(OSError):  # oslo.config reports it
            _check_encoding(path)
    try:
        conf([], project="kilonova", default_config_files=paths, default_config_dirs=[])
    except (cfg.ConfigFileParseError, cfg.ConfigFilesNotFoundError, cfg.ConfigFilesPermissionDeniedError) as error:
        text = re.sub(r"(at .+?:\d+, .+?): [\"'].*", r"\1", " ".join(str(error).split()))
        raise ConfigError(f"The configuration cannot be read: {text}") from None
    known = {option.dest for option in reconcilers.OPTS}
    for group, name in _list_options_in_files(paths):
        if group == "reconcilers" and name not in known:  # a misspelled safeguard must fail, not only warn
            raise ConfigError(f"[reconcilers] has no option {name}, only {' and '.join(sorted(known))}.")


def _check_encoding(path: str) -> None:
    with suppress(UnicodeDecodeError):
        if not Path(path).read_text(encoding="utf-8").startswith("\ufeff"):
            return
    raise ConfigError(f"The configuration cannot be read: save {path} as UTF-8 without a byte order mark.")


def warn_ignored_options(files: Iterable[str | Path], *, application: str = "compute") -> None:
    """Log each option in the files that has no effect. For callers that set up logging after `load(…, warn=False)`."""
    for line in describe_ignored_options([str(path) for path in files], APPLICATIONS[application]):
        LOG.warning("%s", line)


def _override(conf: cfg.ConfigOpts, group: str | None, name: str, value: Any) -> None:
    try:
        conf.set_override(name, value, group=group)
    except (ValueError, cfg.NoSuchOptError, cfg.NoSuchGroupError) as error:
        raise ConfigError(f"{f'[{group}] ' if group else ''}{name} cannot be {value!r}: {error}") from None


def _validate(conf: cfg.ConfigOpts, rows: Options) -> None:
    for group, options in rows.items():
        values = conf if group == "DEFAULT" else conf[group]
        for option in options:
            try:
                getattr(values, option.dest)
            except (ValueError, cfg.Error) as error:
                raise ConfigError(f"[{group}] {option.name} cannot be used: {_format_oslo_error(error)}") from None


def _format_oslo_error(error: Exception) -> str:
    """Return the message of an oslo.config error, with its internal location record replaced by the file name."""
    text = " ".join(str(error).split())
    text = re.sub(r"from LocationInfo\(.*?detail='([^']*)'\)", r"in \1", text)
    return text.replace("Value for option ", "the value of ")


def describe_ignored_options(files: Iterable[str], rows: Options) -> list[str]:
    """Return one sentence for each option in the configuration files that Kilonova ignores.

    rows: the declared options. The sentence says whether the option is known to Nova, not needed here, or unknown.
    """
    known = json.loads(Path(__file__).with_name("known_options.json").read_bytes())
    declared = {(group, option.dest) for group, options in _merge_all_options(rows).items() for option in options}
    declared |= {("DEFAULT", name) for name in _list_log_options()} | DEPRECATED_NAMES.keys()
    lines: list[str] = []
    for group, name in _list_options_in_files(files):
        if (group, name) in declared or group in _LIBRARY_GROUPS or (group == "DEFAULT" and name in _LIBRARY_DEFAULTS):
            continue
        if name in _CREDENTIALS and group in _CREDENTIAL_GROUPS:
            continue
        where = f"Option {name} in [{group}]"
        if (group, name) in _NOT_NEEDED:
            lines.append(f"{where} is not needed and has no effect: {_NOT_NEEDED[group, name]}.")
        elif name in known.get(group, ()) or group.startswith(("oslo_", "healthcheck", "profiler", "cache")):
            lines.append(f"{where} is known to Nova, not read by Kilonova; it has no effect.")
        else:
            lines.append(f"{where} is unknown; is it a misspelling?")
    return lines


_CREDENTIAL_GROUPS = frozenset((
    "keystone", "placement", "neutron", "cinder", "cyborg", "ironic", "manila", "service_user", "glance",
    "vendordata_dynamic_auth",
))  # fmt: skip


def _merge_all_options(rows: Options) -> Options:
    """Return the options of all applications, because one file may configure several of them."""
    merged: dict[str, tuple[cfg.Opt, ...]] = dict(rows)
    for other in APPLICATIONS.values():
        for group, options in other.items():
            merged[group] = (*merged.get(group, ()), *options)
    return merged


def _list_log_options() -> set[str]:
    probe = cfg.ConfigOpts()
    log.register(probe)
    probe([], project="kilonova", default_config_files=[], default_config_dirs=[])
    return set(probe)


def _list_options_in_files(files: Iterable[str]) -> list[tuple[str, str]]:
    named: dict[tuple[str, str], None] = {}
    for path in files:
        sections: dict[str, dict[str, list[str]]] = {}
        cfg.ConfigParser(path, sections).parse()
        for section, options in sections.items():
            group = section if section == "DEFAULT" else section.lower()  # as oslo.config reads it
            named.update(dict.fromkeys((group, name) for name in options))
    return list(named)


def _detect_my_ip() -> str:
    """Return the address of the interface with the default route, or loopback if there is no such route.

    Connecting a UDP socket sends no packet.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        try:
            probe.connect(("192.0.2.1", 9))
            return str(probe.getsockname()[0])
        except OSError:
            return "127.0.0.1"
