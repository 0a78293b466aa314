"""Tables of the identity service: accounts, grants, catalogue, tokens and limits. Secrets are stored as hashes only."""

from __future__ import annotations

from typing import Any

import sqlalchemy as sa

from kilonova.embedded.database_access import Rows
from kilonova.embedded.list_queries import index_for_lists
from kilonova.sql.types import Json, Timestamp

metadata = sa.MetaData()
DEFAULT_DOMAIN = "default"
NO_DOMAIN = ""
"""The `domain_id` of a global role. It is not NULL, which a unique constraint would ignore."""


def _id() -> sa.Column[Any]:
    return sa.Column("id", sa.String(64), primary_key=True)


def _define_extensible_table(name: str, *columns: Any) -> Rows:
    """Define a resource table with an `extra` JSON column for arbitrary client-supplied attributes."""
    return Rows(
        sa.Table(
            name,
            metadata,
            _id(),
            sa.Column("name", sa.String(255), nullable=False),
            sa.Column("description", sa.Text),
            sa.Column("extra", Json, nullable=False, default=dict),
            *columns,
        )
    )


def _enabled() -> sa.Column[Any]:
    return sa.Column("enabled", sa.Boolean, nullable=False, default=True)


def _options() -> sa.Column[Any]:
    return sa.Column("options", Json)


def _define_grants(name: str, actor: str) -> Rows:
    """Define a table of role assignments.

    `target_kind` is project, domain, system or a value of `grants.BELOW`. The `target_id` of the system is "all".
    """
    return Rows(
        sa.Table(
            name,
            metadata,
            sa.Column(actor, sa.String(64), primary_key=True),
            sa.Column("target_kind", sa.String(16), primary_key=True),
            sa.Column("target_id", sa.String(64), primary_key=True, index=True),
            sa.Column("role_id", sa.String(64), primary_key=True),
        ),
        key=actor,
    )


DOMAINS = _define_extensible_table(
    "identity_domains",
    _enabled(),
    _options(),
    sa.Column("tags", Json),
    sa.UniqueConstraint("name", name="identity_domain_name"),
)

PROJECTS = _define_extensible_table(
    "identity_projects",
    sa.Column("domain_id", sa.String(64), nullable=False),
    sa.Column("parent_id", sa.String(64)),
    sa.Column("tags", Json, nullable=False, default=list),
    _enabled(),
    _options(),
    sa.UniqueConstraint("domain_id", "name", name="identity_project_name"),
)

USERS = _define_extensible_table(
    "identity_users",
    sa.Column("domain_id", sa.String(64), nullable=False),
    sa.Column("default_project_id", sa.String(64)),
    sa.Column("password_hash", sa.String(255)),
    _enabled(),
    _options(),
    sa.UniqueConstraint("domain_id", "name", name="identity_user_name"),
)

index_for_lists(PROJECTS.table, "name", "parent_id")
index_for_lists(USERS.table, "name")

GROUPS = _define_extensible_table(
    "identity_groups",
    sa.Column("domain_id", sa.String(64), nullable=False),
    sa.UniqueConstraint("domain_id", "name", name="identity_group_name"),
)

MEMBERSHIPS = Rows(
    sa.Table(
        "identity_memberships",
        metadata,
        sa.Column("user_id", sa.String(64), primary_key=True),
        sa.Column("group_id", sa.String(64), primary_key=True, index=True),
    ),
    key="user_id",
)

ROLES = _define_extensible_table(
    "identity_roles",
    _options(),
    sa.Column("domain_id", sa.String(64), nullable=False, server_default=NO_DOMAIN),
    sa.UniqueConstraint("domain_id", "name", name="identity_role_name_in_domain"),
)

GRANTS = _define_grants("identity_grants", "user_id")
GROUP_GRANTS = _define_grants("identity_group_grants", "group_id")

REGIONS = Rows(
    sa.Table(
        "identity_regions",
        metadata,
        sa.Column("id", sa.String(255), primary_key=True),
        sa.Column("description", sa.Text, nullable=False, default=""),
        sa.Column("parent_region_id", sa.String(255)),
        sa.Column("extra", Json),
    )
)

SERVICES = _define_extensible_table("identity_services", sa.Column("type", sa.String(255), nullable=False), _enabled())

ENDPOINTS = Rows(
    sa.Table(
        "identity_endpoints",
        metadata,
        _id(),
        sa.Column("service_id", sa.String(64), nullable=False),
        sa.Column("interface", sa.String(8), nullable=False),
        sa.Column("region_id", sa.String(255)),
        sa.Column("url", sa.Text, nullable=False),
        _enabled(),
        sa.Column("extra", Json),
    )
)

DEFAULT_ENDPOINTS = Rows(
    sa.Table(
        "identity_default_endpoints",
        metadata,
        sa.Column("endpoint_id", sa.String(64), primary_key=True),
        sa.Column("service_id", sa.String(64), nullable=False),
        sa.Column("type", sa.String(255), nullable=False),
        sa.Column("interface", sa.String(8), nullable=False),
        sa.Column("region_id", sa.String(255), nullable=False),
        sa.Column("url", sa.Text, nullable=False),
        sa.UniqueConstraint("type", "interface", "region_id", name="identity_default_endpoint_place"),
    ),
    key="endpoint_id",
)
"""The endpoints as bootstrap last wrote them. A difference from the catalogue is an administrator's change."""

ACCESS_RULES = Rows(
    sa.Table(
        "identity_access_rules",
        metadata,
        _id(),
        sa.Column("user_id", sa.String(64), nullable=False, index=True),
        sa.Column("service", sa.String(64), nullable=False),
        sa.Column("method", sa.String(16), nullable=False),
        sa.Column("path", sa.String(255), nullable=False),
    )
)

CREDENTIALS = Rows(
    sa.Table(
        "identity_application_credentials",
        metadata,
        _id(),
        sa.Column("name", sa.String(255), nullable=False),
        sa.Column("description", sa.Text),
        sa.Column("user_id", sa.String(64), nullable=False),
        sa.Column("project_id", sa.String(64), nullable=False),
        sa.Column("secret_hash", sa.String(255), nullable=False),
        sa.Column("role_ids", Json, nullable=False),
        sa.Column("unrestricted", sa.Boolean),
        sa.Column("expires_at", Timestamp),
        sa.Column("access_rule_ids", Json),
        sa.UniqueConstraint("user_id", "name", name="identity_application_credential_name"),
    )
)

TRUSTS = Rows(
    sa.Table(
        "identity_trusts",
        metadata,
        _id(),
        sa.Column("trustor_user_id", sa.String(64), nullable=False),
        sa.Column("trustee_user_id", sa.String(64), nullable=False),
        sa.Column("project_id", sa.String(64)),
        sa.Column("impersonation", sa.Boolean, nullable=False),
        sa.Column("role_ids", Json, nullable=False),
        sa.Column("expires_at", Timestamp),
        sa.Column("remaining_uses", sa.Integer),
        sa.Column("redelegation_count", sa.Integer, nullable=False),
        sa.Column("redelegated_trust_id", sa.String(64)),
        sa.Column("extra", Json, nullable=False),
    )
)
index_for_lists(TRUSTS.table, "trustor_user_id", "trustee_user_id", "project_id", "redelegated_trust_id")

# The id is the token's SHA-256; exactly one of project, domain, is_system is set, or none (unscoped).
# The user of a trust's token is the trustee. `audit_chain_id` is the `audit_id` of the first token of an exchange.
TOKENS = Rows(
    sa.Table(
        "identity_tokens",
        metadata,
        _id(),
        sa.Column("user_id", sa.String(64), nullable=False, index=True),
        sa.Column("project_id", sa.String(64), index=True),
        sa.Column("domain_id", sa.String(64)),
        sa.Column("is_system", sa.Boolean, nullable=False, default=False),
        sa.Column("credential_id", sa.String(64)),
        sa.Column("methods", Json, nullable=False),
        sa.Column("audit_id", sa.String(64), nullable=False),
        sa.Column("issued_at", Timestamp, nullable=False),
        sa.Column("expires_at", Timestamp, nullable=False, index=True),
        sa.Column("trust_id", sa.String(64), index=True),
        sa.Column("audit_chain_id", sa.String(64), index=True),
    )
)

REGISTERED_LIMITS = Rows(
    sa.Table(
        "identity_registered_limits",
        metadata,
        _id(),
        sa.Column("service_id", sa.String(64), nullable=False),
        sa.Column("region_id", sa.String(255)),
        sa.Column("resource_name", sa.String(255), nullable=False),
        sa.Column("default_limit", sa.Integer, nullable=False),
        sa.Column("description", sa.Text),
    )
)

LIMITS = Rows(
    sa.Table(
        "identity_limits",
        metadata,
        _id(),
        sa.Column("project_id", sa.String(64)),
        sa.Column("domain_id", sa.String(64)),
        sa.Column("service_id", sa.String(64), nullable=False),
        sa.Column("region_id", sa.String(255)),
        sa.Column("resource_name", sa.String(255), nullable=False),
        sa.Column("resource_limit", sa.Integer, nullable=False),
        sa.Column("description", sa.Text),
    )
)
index_for_lists(REGISTERED_LIMITS.table, "resource_name")
index_for_lists(LIMITS.table, "project_id")
sa.Index("identity_limits_resource", LIMITS.table.c.resource_name, LIMITS.table.c.project_id)
