"""Configuration files for clients of the cloud: `clouds.yaml` and `openrc`.

They contain passwords, so only their owner can read them. Their users and projects are those that embedded identity
creates.
"""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kilonova.cmd.support import credentials
from kilonova.cmd.support.state_dir import write_private
from kilonova.conf.all_in_one import DEFAULT_REGION, Secrets
from kilonova.conf.clouds_yaml import build_client_entries

_CLOUDS = {"kilonova": "demo", credentials.ADMIN: "admin", "kilonova-system-admin": "system_admin"}
FIRST_SERVER = ("m1.nano", "cirros-0.6.3-x86_64-disk", "private")
"""Flavor, image and network for the command that `kilonova up` prints; a new cloud has them by default."""


def write_client_files(
    directory: Path,
    base_url: str,
    secrets: Secrets,
    authority: Path | None = None,
    project: str = "demo",
    region: str = DEFAULT_REGION,
) -> None:
    """Write `clouds.yaml` and `openrc` for clients of the cloud.

    clouds.yaml has the entries kilonova, kilonova-admin and kilonova-system-admin; openrc matches the first. authority:
    the certificate authority that clients must trust. project: that of the first entry.
    """
    import yaml

    entries = build_client_entries(base_url, secrets, authority, project, region)
    document = {"clouds": {name: entries[user] for name, user in _CLOUDS.items()}}
    heading = "# Written by `kilonova up` at each start; changes made here are lost.\n"
    write_private(directory / "clouds.yaml", heading + yaml.safe_dump(document, sort_keys=False))
    write_private(directory / "openrc", heading + _format_openrc(base_url, document["clouds"][credentials.DEMO]))


def to_environment(cloud: dict[str, Any]) -> dict[str, str]:
    """Return the OS_* environment variables that are equivalent to an entry of clouds.yaml."""
    settings = {"auth_type": "password", **cloud["auth"], **cloud}
    return {f"OS_{name.upper()}": str(value) for name, value in settings.items() if name != "auth"}


def _format_openrc(base_url: str, cloud: dict[str, Any]) -> str:
    lines = ["unset OS_CLOUD OS_SYSTEM_SCOPE OS_TOKEN"]
    lines += [f"export {name}={shlex.quote(value)}" for name, value in to_environment(cloud).items()]
    host = urlsplit(base_url).hostname
    lines += [f"export {name}={shlex.quote(str(host))}${{{name}:+,${name}}}" for name in ("NO_PROXY", "no_proxy")]
    return "\n".join(lines) + "\n"
