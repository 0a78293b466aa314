"""Configuration files for clients of the cloud: `clouds.yaml` and `openrc`.

They contain passwords, so only their owner can read them. Their users and projects are those that embedded identity
creates.
"""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from kilonova.cmd import os_cloud
from kilonova.cmd.state_dir import write_private
from kilonova.conf.all_in_one import Secrets

REGION = "RegionOne"
FIRST_SERVER = ("m1.nano", "cirros-0.6.3-x86_64-disk", "private")
"""Flavor, image and network for the command that `kilonova up` prints; every new cloud has them."""


def write_client_files(directory: Path, base_url: str, secrets: Secrets, authority: Path | None = None) -> None:
    """Write clouds.yaml (clouds kilonova, kilonova-admin, kilonova-system-admin) and openrc (the user of kilonova).

    authority: the certificate authority that clients must trust.
    """
    import yaml

    document = {"clouds": _clouds(f"{base_url}/identity", secrets, authority)}
    heading = "# Written by `kilonova up` at each start; changes made here are lost.\n"
    write_private(directory / "clouds.yaml", heading + yaml.safe_dump(document, sort_keys=False))
    write_private(directory / "openrc", heading + _openrc(base_url, document["clouds"][os_cloud.DEMO]))


def _clouds(auth_url: str, secrets: Secrets, authority: Path | None) -> dict[str, Any]:
    trusted = {"cacert": str(authority)} if authority else {}

    def cloud(username: str, password: str, **scope: str) -> dict[str, Any]:
        auth = {"auth_url": auth_url, "username": username, "password": password, "user_domain_id": "default"}
        return {
            "auth": auth | scope,
            "region_name": REGION,
            "identity_api_version": "3",
            **trusted,
        }

    project = {"project_domain_id": "default"}
    return {
        os_cloud.DEMO: cloud("demo", secrets.demo_password, project_name="demo", **project),
        os_cloud.ADMIN: cloud("admin", secrets.admin_password, project_name="admin", **project),
        "kilonova-system-admin": cloud("admin", secrets.admin_password, system_scope="all"),
    }


def variables(cloud: dict[str, Any]) -> dict[str, str]:
    """The OS_* variables that mean the same as an entry of this clouds.yaml."""
    settings = {"auth_type": "password", **cloud["auth"], **cloud}
    return {f"OS_{name.upper()}": str(value) for name, value in settings.items() if name != "auth"}


def _openrc(base_url: str, cloud: dict[str, Any]) -> str:
    lines = ["unset OS_CLOUD OS_SYSTEM_SCOPE OS_TOKEN"]
    lines += [f"export {name}={shlex.quote(value)}" for name, value in variables(cloud).items()]
    host = urlsplit(base_url).hostname
    lines += [f"export {name}={shlex.quote(str(host))}${{{name}:+,${name}}}" for name in ("NO_PROXY", "no_proxy")]
    return "\n".join(lines) + "\n"
