"""Creation of a deployment's default accounts and service catalogue; every start adds any that are missing.

Changes by operators are preserved, except for the service password, which is reset to the configured value. Services
and endpoints are created only once, so that they can be deleted. An endpoint's URL follows the deployment's address
until an operator changes it.
"""

from __future__ import annotations

from collections.abc import Mapping

from kilonova.core import ids
from kilonova.embedded.database_access import Row, Rows, open_tables
from kilonova.embedded.identity import grants
from kilonova.embedded.identity.catalogue import INTERFACES
from kilonova.embedded.identity.login_throttle import LoginThrottle
from kilonova.embedded.identity.model import Identity, IdentitySettings, Revocation
from kilonova.embedded.identity.tables import (
    DEFAULT_DOMAIN,
    DEFAULT_ENDPOINTS,
    DOMAINS,
    ENDPOINTS,
    GRANTS,
    NO_DOMAIN,
    PROJECTS,
    REGIONS,
    REGISTERED_LIMITS,
    ROLES,
    SERVICES,
    USERS,
    metadata,
)
from kilonova.embedded.identity.tokens import revoke_all
from kilonova.sql.connection import Connection
from kilonova.sql.engine import Database

DOMAIN = DEFAULT_DOMAIN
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


def make_identity(
    database: Database, settings: IdentitySettings | None = None, throttle: LoginThrottle | None = None
) -> Identity:
    """Create the identity service's tables and return its context object. Call it once per process."""
    open_tables(database, metadata, "identity")
    return Identity(database, settings or IdentitySettings(), throttle=throttle or LoginThrottle())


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
            role = {"id": ids.new_hex(), "options": {"immutable": True}}
            _get_or_create(connection, ROLES, {"name": name, "domain_id": NO_DOMAIN}, role)
        for name in PROJECT_NAMES:
            where = {"name": name, "domain_id": DOMAIN}
            _get_or_create(connection, PROJECTS, where, {"id": ids.new_hex(), "parent_id": DOMAIN, "description": ""})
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
    role_id = ROLES.find(connection, {"name": role, "domain_id": NO_DOMAIN})[0]["id"]
    if kind == "project":
        target = PROJECTS.find(connection, {"name": target, "domain_id": DOMAIN})[0]["id"]
    _get_or_create(connection, GRANTS, grants.build_key(user_id, kind, target, role_id), {})


def _ensure_catalogue(connection: Connection, base_url: str, region: str, urls: Mapping[str, str]) -> None:
    for kind, name, path in CATALOGUE:
        url, defaults = urls.get(kind, base_url + path), DEFAULT_ENDPOINTS.find(connection, {"type": kind})
        in_region = [default for default in defaults if default["region_id"] == region]
        for default in in_region:
            if default["url"] != url:
                ENDPOINTS.update(connection, {"id": default["endpoint_id"], "url": default["url"]}, {"url": url})
                DEFAULT_ENDPOINTS.update(connection, default["endpoint_id"], {"url": url})
        if not defaults:
            service_id = ids.new_hex()
            SERVICES.insert(connection, {"id": service_id, "type": kind, "name": name})
            _add_endpoints(connection, kind, service_id, region, url)
        elif not in_region and SERVICES.get(connection, defaults[0]["service_id"]):
            _add_endpoints(connection, kind, defaults[0]["service_id"], region, url)


def _add_endpoints(connection: Connection, kind: str, service_id: str, region: str, url: str) -> None:
    _get_or_create(connection, REGIONS, {"id": region}, {})
    for interface in INTERFACES:
        key, values = ids.new_hex(), {"service_id": service_id, "interface": interface, "region_id": region, "url": url}
        ENDPOINTS.insert(connection, values | {"id": key})
        DEFAULT_ENDPOINTS.insert(connection, values | {"endpoint_id": key, "type": kind})


def _register_limits(connection: Connection, kind: str, limits: Mapping[str, int]) -> None:
    """Create the missing registered limits of a default service, valid in all regions, unless it was deleted."""
    service = DEFAULT_ENDPOINTS.find(connection, {"type": kind})[0]["service_id"]
    if SERVICES.get(connection, service) is None:
        return
    for name, number in limits.items():
        where = {"service_id": service, "region_id": None, "resource_name": name}
        _get_or_create(connection, REGISTERED_LIMITS, where, {"id": ids.new_hex(), "default_limit": number})
