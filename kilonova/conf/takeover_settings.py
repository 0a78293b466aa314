"""The options in `[takeover]`."""

from __future__ import annotations

import logging
import re
import shlex
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from kilonova.conf.errors import ConfigError
from kilonova.conf.load import load
from kilonova.core import ids
from kilonova.core.data_classes import dataclass
from kilonova.core.scheduling.request_spec import FlavorSpec

LOG = logging.getLogger(__name__)

_RULE: Final = re.compile(r"(nova|kilonova)(?:\s+project=(\S+))?(?:\s+flavor=((?!.*\sproject=).+))?")
_VERSION: Final = re.compile(r"/v2(\.1)?$")


class Rule(NamedTuple):
    """A value of `new_servers`. flavor: a glob pattern of its name or id."""

    side: str
    project: str | None
    flavor: str | None

    def matches(self, project: str, flavor: FlavorSpec) -> bool:
        """Return whether the rule applies to a new server."""
        names = (flavor.name, flavor.flavorid)
        return self.project in (None, project) and any(fnmatchcase(name, self.flavor or "*") for name in names)


@dataclass(frozen=True)
class TakeoverSettings:
    """The checked options. api_url: without the API's version."""

    nova_files: tuple[Path, ...]
    api_url: str
    metadata_url: str
    rules: tuple[Rule, ...]
    host_command: tuple[str, ...]
    backup_directory: Path
    timeout: float

    @classmethod
    def from_conf(cls, conf: Any) -> TakeoverSettings:
        """Read the options. Raises ConfigError."""
        options = conf.takeover
        if not options.nova_config_file:
            raise ConfigError("[takeover] nova_config_file is not set.")
        try:
            command = tuple(shlex.split(options.host_command or ""))
        except ValueError as error:
            raise ConfigError(f"[takeover] host_command cannot be split into words: {error}.") from None
        return cls(
            tuple(map(Path, options.nova_config_file)),
            _VERSION.sub("", _check_url("nova_api_url", options.nova_api_url)),
            _check_url("nova_metadata_url", options.nova_metadata_url),
            tuple(_parse_rule(text) for text in options.new_servers if text),
            command,
            Path(options.backup_directory),
            options.timeout or 60.0,
        )

    def load_novas(self) -> Any:
        """Return Nova's configuration. Raises ConfigError."""
        try:
            return load(self.nova_files, warn=False)
        except ConfigError as error:
            raise ConfigError(f"[takeover] nova_config_file cannot be used: {error}") from None


def _check_url(name: str, value: str | None) -> str:
    try:
        parts = urlsplit(url := value or "")
        is_valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        is_valid = False
    if not is_valid or parts.query or parts.fragment or parts.username:
        raise ConfigError(f"[takeover] {name} must be an address such as http://controller:18774.")
    return url.rstrip("/")


def _parse_rule(text: str) -> Rule:
    if (match := _RULE.fullmatch(text.strip())) is None:
        raise ConfigError(f"[takeover] new_servers = {text} is not `nova|kilonova [project=ID] [flavor=PATTERN]`.")
    if match[2] and not ids.is_uuid_like(match[2]):
        LOG.warning("[takeover] new_servers needs the id of a project, and %s looks like a name.", match[2])
    return Rule(match[1], match[2], match[3])
