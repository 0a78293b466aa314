"""Loads configuration files into an oslo.config object.

Each application has an object of its own, because some groups have different options in Compute and in Placement. The
global object of oslo.config is only for libraries that need it. Options that are read often are copied into frozen
settings at start.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from oslo_config import cfg

from kilonova.conf.applications import APPLICATIONS, COMPUTE, PLACEMENT
from kilonova.conf.config_files import Assignment, escape, read_assignments, read_value
from kilonova.conf.errors import ConfigError
from kilonova.conf.groups import reconcilers
from kilonova.conf.nova_options import add_deprecated_names
from kilonova.conf.review import review
from kilonova.core import log

__all__ = ["APPLICATIONS", "COMPUTE", "DRIVER_ALIASES", "PLACEMENT", "ConfigError", "load"]

DRIVER_ALIASES: Final = {
    "fake.FakeDriver": "simulated",
    "fake.FakeDriverWithoutFakeNodes": "simulated",
    "libvirt.driver.LibvirtDriver": "libvirt.LibvirtDriver",
}


class _FileOptions(cfg.ConfigOpts):  # type: ignore[misc]
    """Options that never come from the command line."""

    def _validate_cli_options(self, namespace: Any) -> None:
        """Skip the check that ends the process if a file has an invalid value for oslo.log. `load` reports it."""


def load(
    files: Iterable[str | Path] = (),
    overrides: Mapping[str, Any] | None = None,
    *,
    application: str = "compute",
    warn: bool = True,
    invalid: dict[str, str] | None = None,
) -> cfg.ConfigOpts:
    """Load and validate an application's options: defaults, then the files in order, then `overrides`.

    overrides: literal values by `"group.name"` or `"name"`.
    warn: log the options in the files that have no effect. Services call `review` themselves instead.
    invalid: receives the error for each invalid option, which then gets its default instead of raising.
    Raises ConfigError, which names the file, the line and the option. All options are validated here, not at first use.
    """
    paths = [str(path) for path in files]
    assignments = read_assignments(paths)
    errors = _check_reconcilers(assignments)
    conf = _FileOptions()
    log.register(conf)
    defaults = dict.fromkeys(f"DEFAULT.{name}" for name in conf) if paths else {}
    for group, options in APPLICATIONS[application].items():
        conf.register_opts(add_deprecated_names(group, options), group=None if group == "DEFAULT" else group)
        defaults |= {f"{group}.{option.dest}": option.default for option in options}
    try:
        conf([], project="kilonova", default_config_files=paths, default_config_dirs=[])
        _ = conf.config_file, conf.config_dir
    except cfg.NoSuchOptError as error:  # oslo.config's own options fail so for a $ in their values
        raise ConfigError(f"[DEFAULT] {error.opt_name} cannot be used: a $ in its value refers to no option.") from None
    if application == "compute":
        conf.set_default("host", socket.gethostname())
        conf.set_default("my_ip", _detect_my_ip())
    for key, value in (overrides or {}).items():
        group, _, name = key.rpartition(".")
        _override(conf, group or None, name, value)
    for key, default in defaults.items():
        try:
            read_value(conf, key, assignments)
        except ConfigError as error:
            errors[key] = str(error)
            group, _, name = key.partition(".")
            _fall_back(conf, None if group == "DEFAULT" else group, name, default)
    if invalid is not None:
        invalid.update(errors)
    elif errors:
        raise ConfigError("\n".join(errors.values()))
    if application == "compute" and conf.compute_driver in DRIVER_ALIASES:
        conf.set_override("compute_driver", DRIVER_ALIASES[conf.compute_driver])
    if warn:
        review(conf, ()).log()
    return conf


def _check_reconcilers(assignments: Iterable[Assignment]) -> dict[str, str]:
    """Return an error for each unknown option in `[reconcilers]`: a misspelled safeguard must fail, not only warn."""
    known = sorted(option.dest for option in reconcilers.OPTS)
    return {
        line.key: f"{line.location}: [reconcilers] has no option {line.name}, only {' and '.join(known)}."
        for line in assignments
        if line.group == "reconcilers" and line.name not in known
    }


def _fall_back(conf: cfg.ConfigOpts, group: str | None, name: str, default: Any) -> None:
    """Give an invalid option its default, or None if that only refers to another option, as `$listen` does."""
    try:
        conf.set_override(name, default, group=group)
    except ValueError:
        conf.set_override(name, None, group=group)


def _override(conf: cfg.ConfigOpts, group: str | None, name: str, value: Any) -> None:
    try:
        conf.set_override(name, escape(value), group=group)
    except (ValueError, cfg.NoSuchOptError, cfg.NoSuchGroupError) as error:
        raise ConfigError(f"{f'[{group}] ' if group else ''}{name} cannot be {value!r}: {error}") from None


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
