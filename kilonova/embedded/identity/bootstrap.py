"""Creation of a deployment's default accounts and service catalogue; every start adds any that are missing.

Changes by operators are preserved, except for the endpoint URLs and the service password, which are reset to the
configured values.
"""

from __future__ import annotations

from collections.abc import Mapping

from kilonova.core import ids
from kilonova.embedded.database_access import Row, Rows
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.model import Identity, Revocation
from kilonova.embedded.identity.tables import (
    DOMAINS,
    ENDPOINTS,
    GRANTS,
    PROJECTS,
    REGIONS,
    REGISTERED_LIMITS,
    ROLES,
    SERVICES,
    USERS,
)
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.sql.connection import Connection

DOMAIN = "default"
ROLE_NAMES = ("admin", "manager", "member", "reader", "service")
PROJECT_NAMES = ("admin", "demo", "alt_demo", "service")
SERVICE_USERS = ("nova", "placement", "glance", "neutron", "cinder")

# (user, role, kind of target, target)
DEFAULT_GRANTS = (
    ("admin", "admin", "project", "admin"),
    ("admin", "admin", "domain", DOMAIN),
    ("admin", "admin", "system", grants.SYSTEM),
    # `openstack project cleanup --project demo` logs in to the project that it cleans.
    ("admin", "admin", "project", "demo"),
    ("demo", "member", "project", "demo"),
    ("alt_demo", "member", "project", "alt_demo"),
    *((user, "service", "project", "service") for user in SERVICE_USERS),
    # Compute acts on other projects' ports, volumes and images, and volumes on their servers. The others only check
    # tokens and send events.
    ("nova", "admin", "project", "service"),
    ("cinder", "admin", "project", "service"),
)

# (type, name, path of the endpoint below the deployment's address)
CATALOGUE = (
    ("identity", "keystone", "/identity"),
    ("compute", "nova", "/compute/v2.1"),
    ("image", "glance", "/image"),
    ("network", "neutron", "/networking"),
    ("load-balancer", "octavia", "/load-balancer"),
    ("volumev3", "cinderv3", "/volume/v3"),
    ("block-storage", "cinder", "/volume/v3"),
    ("placement", "placement", "/placement"),
    ("scheduler", "scheduler", "/scheduler"),
)
INTERFACES = ("public", "internal", "admin")


def bootstrap(
    identity: Identity,
    *,
    admin_password: str,
    service_password: str,
    base_url: str,
    demo_password: str | None = None,
    alt_demo_password: str | None = None,
    reset_admin: bool = False,
    region: str = "RegionOne",
    urls: Mapping[str, str] | None = None,
    limits: Mapping[str, Mapping[str, int]] | None = None,
) -> None:
    """Create any missing default accounts, roles and service catalogue entries.

    admin_password: for a newly created admin.
    reset_admin: also set that password on an existing admin.
    demo_password, alt_demo_password: for newly created demo users; by default the admin's password.
    service_password: always set, even on existing service users.
    base_url: `scheme://host:port` of the deployment.
    urls: endpoint URL overrides by service type.
    limits: registered limits by service type and resource.
    """
    passwords = {
        "admin": admin_password,
        "demo": demo_password or admin_password,
        "alt_demo": alt_demo_password or admin_password,
        **dict.fromkeys(SERVICE_USERS, service_password),
    }
    enforced = {*SERVICE_USERS, *(("admin",) if reset_admin else ())}
    with identity.database.read() as connection:
        stale = [
            name for name in passwords if _needs_password(identity, connection, name, passwords[name], name in enforced)
        ]
    # Hash before the transaction, once per distinct password: users who share a password share its salt.
    hashes = {password: identity.verifier.hash(password) for password in {passwords[name] for name in stale}}
    with identity.database.write() as connection:
        _get_or_create(connection, DOMAINS, {"id": DOMAIN}, {"name": "Default", "description": "The default domain"})
        for name in ROLE_NAMES:
            _get_or_create(connection, ROLES, {"name": name}, {"id": ids.new_hex()})
        for name in PROJECT_NAMES:
            where = {"name": name, "domain_id": DOMAIN}
            _get_or_create(connection, PROJECTS, where, {"id": ids.new_hex(), "parent_id": DOMAIN})
        for name in stale:
            user = _get_or_create(connection, USERS, {"name": name, "domain_id": DOMAIN}, {"id": ids.new_hex()})
            USERS.update(connection, user["id"], {"password_hash": hashes[passwords[name]]})
            revoke_all(connection, user_id=user["id"])
        for grant in DEFAULT_GRANTS:
            _grant_role(connection, *grant)
        _ensure_catalogue(connection, base_url.rstrip("/"), region, urls or {})
        for kind, numbers in (limits or {}).items():
            _register_limits(connection, kind, numbers)
    identity.apply_revocation(Revocation())


def _needs_password(identity: Identity, connection: Connection, name: str, password: str, enforced: bool) -> bool:
    """Return whether the user is missing or, with `enforced`, has a password other than the configured one."""
    users = USERS.find(connection, {"domain_id": DOMAIN, "name": name})
    return not users or (enforced and not identity.verifier.matches(password, users[0]["password_hash"]))


def _get_or_create(connection: Connection, rows: Rows, where: Row, values: Row) -> Row:
    existing = rows.find(connection, where)
    if not existing:
        rows.insert(connection, where | values)
    return existing[0] if existing else where | values


def _grant_role(connection: Connection, user: str, role: str, kind: str, target: str) -> None:
    user_id = USERS.find(connection, {"name": user, "domain_id": DOMAIN})[0]["id"]
    role_id = ROLES.find(connection, {"name": role})[0]["id"]
    if kind == "project":
        target = PROJECTS.find(connection, {"name": target, "domain_id": DOMAIN})[0]["id"]
    _get_or_create(connection, GRANTS, grants.build_key(user_id, kind, target, role_id), {})


def _ensure_catalogue(connection: Connection, base_url: str, region: str, urls: Mapping[str, str]) -> None:
    _get_or_create(connection, REGIONS, {"id": region}, {})
    for kind, name, path in CATALOGUE:
        service = _get_or_create(connection, SERVICES, {"type": kind}, {"id": ids.new_hex(), "name": name})
        url = urls.get(kind, base_url + path)
        for interface in INTERFACES:
            where = {"service_id": service["id"], "interface": interface, "region_id": region}
            endpoint = _get_or_create(connection, ENDPOINTS, where, {"id": ids.new_hex(), "url": url})
            if endpoint["url"] != url:
                ENDPOINTS.update(connection, endpoint["id"], {"url": url})


def _register_limits(connection: Connection, kind: str, limits: Mapping[str, int]) -> None:
    """Create a service's missing registered limits, valid in all regions."""
    service = SERVICES.find(connection, {"type": kind})[0]["id"]
    for name, number in limits.items():
        where = {"service_id": service, "region_id": None, "resource_name": name}
        _get_or_create(connection, REGISTERED_LIMITS, where, {"id": ids.new_hex(), "default_limit": number})
