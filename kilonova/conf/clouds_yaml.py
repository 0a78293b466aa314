"""The `clouds.yaml` entries for the built-in users of an all-in-one cloud."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from kilonova.conf.all_in_one import DEFAULT_REGION, Secrets


def build_client_entries(
    base_url: str, secrets: Secrets, authority: Path | None, project: str = "demo", region: str = DEFAULT_REGION
) -> dict[str, dict[str, Any]]:
    """Return the `clouds.yaml` entries for demo, alt_demo, admin and system_admin.

    authority: the CA certificate that clients must trust. project: the one in which demo works.
    """
    auth_url, trusted = f"{base_url}/identity", {"cacert": str(authority)} if authority else {}

    def entry(username: str, password: str, **scope: str) -> dict[str, Any]:
        auth = {"auth_url": auth_url, "username": username, "password": password, "user_domain_id": "default"}
        scope = scope or {"project_name": username, "project_domain_id": "default"}
        return {"auth": auth | scope, "region_name": region, "identity_api_version": "3", **trusted}

    return {
        "demo": entry("demo", secrets.demo_password, project_name=project, project_domain_id="default"),
        "alt_demo": entry("alt_demo", secrets.alt_demo_password),
        "admin": entry("admin", secrets.admin_password),
        "system_admin": entry("admin", secrets.admin_password, system_scope="all"),
    }
