"""The projects and quotas of a cloud file."""

from __future__ import annotations

from typing import Final

from kilonova.all_in_one.cloud_file.requests import COMPUTE, IDENTITY, VOLUME, Api, blame
from kilonova.conf.cloud_file import CloudFile

_ROLES: Final = {"demo": "member", "admin": "admin"}
"""The role of each built-in user in every declared project."""
_QUOTAS: Final = {
    "compute": (f"{COMPUTE}/os-quota-sets", "quota_set", {"force": True}),
    "network": ("/networking/v2.0/quotas", "quota", {"force": True}),
    "volume": (f"{VOLUME}/os-quota-sets", "quota_set", {}),
    "load_balancer": ("/load-balancer/v2/lbaas/quotas", "quota", {}),
}
"""By service: the path, the body's key, and what permits a limit below the usage."""


def list_ids(api: Api, kind: str = "projects") -> dict[str, str]:
    """Return the ids of the default domain's projects or users, or of the roles, by their names in lower case."""
    query = "" if kind == "roles" else "?domain_id=default"
    return {row["name"].lower(): row["id"] for row in api.call("GET", f"{IDENTITY}/{kind}{query}")[kind]}


def apply_projects(api: Api, file: CloudFile) -> dict[str, str]:
    """Create the projects and give the built-in users their roles. Returns the ids of all projects, as `list_ids`."""
    ids, users, roles = (list_ids(api, kind) for kind in ("projects", "users", "roles"))
    for project in file.declared.projects:
        with blame(file, project):
            if (key := project.name.lower()) not in ids:
                body = {"project": {"name": project.name, "domain_id": "default"}}
                ids[key] = api.call("POST", f"{IDENTITY}/projects", body)["project"]["id"]
            shown = api.call("GET", path := f"{IDENTITY}/projects/{ids[key]}")["project"]
            if shown["name"] != project.name:
                raise file.fail(project, f"the project exists with the name {shown['name']}", "name")
            if project.description not in (None, shown["description"]):
                api.call("PATCH", path, {"project": {"description": project.description}})
            for user, role in _ROLES.items():
                api.call("PUT", f"{path}/users/{users[user]}/roles/{roles[role]}")
    return ids


def apply_quotas(api: Api, file: CloudFile, ids: dict[str, str]) -> None:
    """Set the declared limits of the projects."""
    for project in file.declared.projects:
        for service, (collection, key, force) in _QUOTAS.items():
            if project.quotas is None or not (limits := getattr(project.quotas, service)):
                continue
            shown = api.call("GET", path := f"{collection}/{ids[project.name.lower()]}")[key]
            known = [name for name, limit in shown.items() if isinstance(limit, int)]
            for name, limit in limits.items():
                if name not in known:
                    cause = f"there is no {service} quota {name}; there are {', '.join(sorted(known))}"
                    raise file.fail(project.quotas, cause, f"{service}.{name}")
                if shown[name] != limit:
                    with blame(file, project.quotas, f"{service}.{name}"):
                        api.call("PUT", path, {key: {name: limit, **force}})
