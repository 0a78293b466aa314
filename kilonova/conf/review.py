"""Says what becomes of each configured option in a process: applied, ignored, or a reason not to start."""

from __future__ import annotations

import difflib
import logging
import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from typing import Any, Final, Literal

from oslo_config import cfg

from kilonova.conf import unsupported_options
from kilonova.conf.applications import DECLARED
from kilonova.conf.config_files import Assignment, escape, format_key, locate, read_assignments, read_value
from kilonova.conf.errors import ConfigError
from kilonova.conf.groups import devices
from kilonova.conf.groups.libvirt_disks import IMAGES_TYPE
from kilonova.conf.nova_options import DEPRECATED_NAMES, FACTS, add_deprecated_names, build_option
from kilonova.conf.option_classes import HARMLESS, LIBRARIES, LOGIN_GROUPS, find_entry
from kilonova.conf.unsupported_options import HYPERVISOR, LIBVIRT, STOPPING, WARNING, Unsupported
from kilonova.conf.value_syntax import find_syntax
from kilonova.core.data_classes import dataclass

LOG = logging.getLogger(__name__)

Result = Literal["applied", "harmless", "ignored", "unsupported", "suspicious", "unknown", "stops", "invalid"]

_COMPUTED: Final = ("DEFAULT.my_ip", "DEFAULT.host", "DEFAULT.state_path", "http.cert_file")
"""Options whose values may come from the process, and on which the review of other options depends."""


@dataclass(frozen=True)
class Finding:
    """The result of the review for one option.

    location: `file:line` or an environment variable; empty for a remote source.
    text: the reason, or for a problem a sentence that names the option.
    processes: the processes that an unsupported value concerns.
    """

    location: str
    key: str
    result: Result
    text: str = ""
    processes: tuple[str, ...] = ()

    @property
    def message(self) -> str:
        return f"{self.location}: {self.text}" if self.location else self.text


@dataclass(frozen=True)
class Review:
    """The findings for a configuration, in the order of its files."""

    findings: tuple[Finding, ...] = ()

    @property
    def errors(self) -> list[str]:
        return [finding.message for finding in self.findings if finding.result in ("stops", "invalid")]

    @property
    def warnings(self) -> list[str]:
        results = ("unsupported", "suspicious", "unknown")
        return [finding.message for finding in self.findings if finding.result in results]

    def require_usable(self) -> None:
        """Raise ConfigError, with a sentence for each option, if the process must not start."""
        if self.errors:
            raise ConfigError("\n".join(self.errors))

    def log(self) -> None:
        """Log a line for each problem, and one line for all other options that have no effect."""
        for message in (*self.errors, *self.warnings):
            LOG.warning("%s", message)
        if keys := [finding.key for finding in self.findings if finding.result in ("harmless", "ignored")]:
            LOG.info("These options have no effect here: %s.", ", ".join(map(format_key, keys)))


def review(conf: Any, processes: Collection[str], *, driver: str | None = None) -> Review:
    """Review a loaded configuration for the processes that use it, named as in `PROCESSES`.

    driver: the driver of an agent, if `compute_driver` does not name it.
    """
    paths = list(conf.config_file or ())
    variables = [key for key in unsupported_options.KEYS if locate(key, ())]
    if not paths and not variables:
        return Review()
    roles = set(processes)
    if "agent" in roles and (driver := driver or conf.compute_driver or "simulated") != "simulated":
        roles |= {HYPERVISOR, LIBVIRT} if driver == "libvirt.LibvirtDriver" else {HYPERVISOR}
    return Review(tuple(_Reviewer(conf, read_assignments(paths), roles).run()))


class _Reviewer:
    """The review of one configuration.

    It reads the files again into an object of its own, because libraries register their options in `conf` later.
    """

    def __init__(self, conf: Any, assignments: list[Assignment], roles: set[str]) -> None:
        self._conf, self._assignments, self._roles = conf, assignments, roles
        self._values = cfg.ConfigOpts()
        self._written = {line.key: line for line in assignments}
        for key in {*DECLARED, *unsupported_options.KEYS, *self._written} - {"DEFAULT.config_source"}:
            group, _, name = key.partition(".")
            if re.fullmatch(r"[^\W_]\w*", name) and name not in ("config_file", "config_dir"):
                option = DECLARED.get(key) or (build_option(key) if key in FACTS else cfg.StrOpt(name))
                options = add_deprecated_names(group, [option])
                self._values.register_opts(options, group=None if group == "DEFAULT" else group)
        self._values([], project="kilonova", default_config_files=conf.config_file or [], default_config_dirs=[])
        for key in _COMPUTED:
            group, _, name = key.partition(".")
            if name in (owner := conf if group == "DEFAULT" else conf[group]):
                self._values.set_override(name, escape(owner[name]), None if group == "DEFAULT" else group)
        self._ignored = {_to_key(name) for name in conf.ignored_options}

    def run(self) -> Iterator[Finding]:
        others = sorted(key for key in unsupported_options.KEYS - self._written.keys() if self._is_set(key))
        for key in (*self._written, *others):
            location = locate(key, self._assignments)
            try:
                yield Finding(location, key, *self._judge(key))
            except ConfigError as error:
                yield Finding(location, key, "invalid", str(error).removeprefix(f"{location}: "))
        for key in sorted(self._ignored - {*FACTS, *DECLARED, *self._written}):
            text = f"[DEFAULT] ignored_options names {key}, which is no option{_suggest(key)}"
            yield Finding(locate("DEFAULT.ignored_options", self._assignments), key, "unknown", text)

    def _is_set(self, key: str) -> bool:
        """Return whether the environment or a remote source sets an option."""
        group, _, name = key.partition(".")
        if locate(key, ()):
            return True
        if not self._conf.config_source:
            return False
        source = self._values.get_location(name, None if group == "DEFAULT" else group)
        return bool(source and source.location.is_user_controlled)

    def _judge(self, key: str) -> tuple[Any, ...]:
        """Return the fields of an option's finding, from `result` on. Raises ConfigError for an invalid value."""
        if key in unsupported_options.KEYS and (problem := self._judge_unsupported(key)):
            return problem
        if (key in DECLARED or key in FACTS) and self._is_overridden(key):
            return "harmless", "the command sets it"
        if key in DECLARED:
            return self._judge_declared(key)
        if key in unsupported_options.KEYS:
            return "harmless", "Kilonova does what this value asks for"
        if (mdev_type := devices.find_type(key)) is not None:
            if mdev_type in (name.lower() for name in self._values.devices.enabled_mdev_types):
                return "applied", ""
            return "harmless", "its type is not in [devices] enabled_mdev_types"
        if reason := find_entry(HARMLESS, key):
            return "harmless", reason
        if library := self._find_library(key):
            if key != "DEFAULT.config_source":
                read_value(self._values, key, self._assignments)
            return self._find_mistake(key) or ("applied", f"{library} reads it")
        if key in self._ignored:
            return "ignored", "it is in ignored_options"
        return "unknown", f"{format_key(key)} is unknown and has no effect{_suggest(key)}"

    def _is_overridden(self, key: str) -> bool:
        """Return whether the command replaces the configured value of an option."""
        group, _, name = key.partition(".")
        with suppress(cfg.Error):  # an option of the other application, or one that is registered later
            source = self._conf.get_location(name, None if group == "DEFAULT" else group)
            return bool(source) and source.location is cfg.Locations.set_override and name != "compute_driver"
        return False

    def _judge_declared(self, key: str) -> tuple[Any, ...]:
        line = self._written.get(key)
        renamed = line is not None and f"{line.group}.{line.name}" != key
        problem = self._check_syntax(key) or self._find_mistake(key)
        return problem or ("applied", "the file has its deprecated name" if renamed else "")

    def _check_syntax(self, key: str) -> tuple[Any, ...] | None:
        """Return the result for a value that lacks the form of `value_syntax`. It is not quoted: URLs have secrets."""
        if (syntax := find_syntax(key)) is None:
            return None
        value = read_value(self._values, key, self._assignments)
        for number, item in enumerate(value if isinstance(value, list) else [value], 1):
            if item not in (None, "") and not syntax.is_valid(item):
                cause = f"{f'item {number}' if isinstance(value, list) else 'it'} is not {syntax.expected}."
                if self._roles.isdisjoint(syntax.stops):
                    return "suspicious", f"{format_key(key)} is probably wrong: {cause}"
                return "invalid", f"{format_key(key)} cannot be used: {cause}"
        return None

    def _judge_unsupported(self, key: str) -> tuple[Any, ...] | None:
        rows = [row for row in (*STOPPING, *WARNING) if row.key == key]
        concerned = not self._roles.isdisjoint(rows[0].processes)
        if key in self._ignored and _can_be_ignored(key):
            return "ignored", f"it is in ignored_options; {rows[0].instead}"
        try:
            value = read_value(self._values, key, self._assignments)
            row = next((row for row in rows if not row.is_accepted(value, self._values)), None)
        except ConfigError:
            if concerned:
                raise
            return "harmless", "it concerns other processes"
        except (ValueError, cfg.Error):  # in an option on which this one depends, and which has its own finding
            row = None
        if row is None:
            return None
        text = f"{format_key(key)}{_format_value(row, value)} is not supported, because {row.instead}"
        if concerned and row in STOPPING:
            remedy = f"; remove it, or add {key} to [DEFAULT] ignored_options" if _can_be_ignored(key) else ""
            return "stops", f"{text}{remedy}.", row.processes
        if concerned:
            return "unsupported", f"{text}.", row.processes
        if row in STOPPING and "agent" in self._roles and {LIBVIRT, HYPERVISOR} & set(row.processes):
            return "unsupported", f"{text}; it would stop an {row.processes[0]}.", row.processes
        return None if key in DECLARED else ("harmless", f"it concerns only: {', '.join(row.processes)}")

    def _find_mistake(self, key: str) -> tuple[Any, ...] | None:
        """Return the result for a valid value that is probably a mistake."""
        if key.endswith((".cafile", ".certfile", ".keyfile", ".ssl_ca_file", ".ssl_cert_file", ".ssl_key_file")):
            path = read_value(self._values, key, self._assignments)
            if path and not (os.path.isfile(path) and os.access(path, os.R_OK)):
                return "suspicious", f"{format_key(key)} names {path}, which is not a readable file."
            if path and not key.endswith(("keyfile", "key_file")) and (problem := self._check_certificate(key, path)):
                return "suspicious", f"{format_key(key)} names {path}, which {problem}."
        if key == "http.key_file" and self._values.http.key_file and not self._values.http.cert_file:
            return "suspicious", "[http] key_file has no effect without cert_file: requests are served without TLS."
        if key == "barbican.verify_ssl_path" and (path := read_value(self._values, key, self._assignments)):
            return None if os.path.exists(path) else ("suspicious", f"{format_key(key)} names the missing {path}.")
        if key in self._written and re.search(r"\s(#|; )", self._written[key].value):
            return "suspicious", f"The value of {format_key(key)} includes what looks like a comment."
        return None

    def _check_certificate(self, key: str, path: str) -> str | None:
        """Return what is wrong with a file of CAs, or with a client certificate and its private key."""
        import ssl

        context, problem = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT), "has no certificate in PEM format"
        try:
            context.load_verify_locations(path)
            if (of_key := re.sub(r"cert(_?file)$", r"key\1", key)) != key:
                problem = f"has no matching, unencrypted private key in itself or in {format_key(of_key)}"
                context.load_cert_chain(path, read_value(self._values, of_key, self._assignments) or None, "")
        except OSError:
            return problem
        return None

    def _find_library(self, key: str) -> str | None:
        """Return the library that reads an option, or None."""
        group, _, name = key.partition(".")
        library = find_entry(LIBRARIES, key)
        if key in FACTS or library in ("keystoneauth", "oslo.privsep"):
            return library
        if group in (self._conf.config_source or ()):
            return "oslo.config"
        sections = {line.value.lower() for line in self._assignments if line.name == "auth_section"}
        if group in (*LOGIN_GROUPS.split(), "keystone_authtoken", *sections):
            plugin = self._written.get(f"{group}.auth_type") or self._written.get(f"{group}.auth_plugin")
            if plugin and name in ("auth_type", "auth_plugin", *_list_plugin_options(plugin.value)):
                return "keystoneauth"
        return None


def _list_plugin_options(auth_type: str) -> list[str]:
    from keystoneauth1 import exceptions, loading

    try:
        options = loading.get_plugin_loader(auth_type).get_options()
    except exceptions.NoMatchingPlugin:
        return []
    return [one.dest for option in options for one in (option, *option.deprecated)]


def _can_be_ignored(key: str) -> bool:
    return key not in DECLARED or key == IMAGES_TYPE


def _to_key(name: str) -> str:
    """Return the current key for an entry of `ignored_options`. The group DEFAULT may be left out."""
    group, _, option = name.rpartition(".")
    key = f"{'DEFAULT' if group.upper() in ('', 'DEFAULT') else group.lower()}.{option}"
    return DEPRECATED_NAMES.get(key, key)


def _format_value(row: Unsupported, value: Any) -> str:
    if row.key.endswith(".connection_parameters"):  # they may include a password
        return ""
    text = ",".join(map(str, value)) if isinstance(value, list) else str(value)
    return f" = {text.lower() if isinstance(value, bool) else ' '.join(text.split())}"


def _suggest(key: str) -> str:
    """Return the end of a sentence about an unknown option, which names the option that was probably meant."""
    group, _, name = key.partition(".")
    known = sorted({*DECLARED, *FACTS})
    same_name = [other for other in known if other.partition(".")[2] == name.lower().replace("-", "_")]
    similar = (
        difflib.get_close_matches(key, same_name, 1, 0.9)
        or difflib.get_close_matches(key, [other for other in known if other.startswith(f"{group}.")], 1, 0.87)
        or (difflib.get_close_matches(key, same_name, 1, 0) if len(same_name) < 4 else [])
    )
    return f"; did you mean {format_key(similar[0])}?" if similar else "."
