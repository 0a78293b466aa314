"""Check of a compute host's access to the key manager, if the catalog has one or the configuration needs one."""

from __future__ import annotations

from typing import Any, Final

from oslo_config import cfg

from kilonova.clients import keys
from kilonova.clients.auth import CredentialsUnusable
from kilonova.clients.rest import EndpointNotFound
from kilonova.operate.doctor.report import CheckFailed, CheckWarning, Report
from kilonova.wiring.service_users import CREDENTIALS, ServiceUsers

_ADDRESS: Final = "The catalog, or [barbican] barbican_endpoint, barbican_endpoint_type, barbican_region_name, cafile"
_ADDRESS_OPTS: Final = (
    cfg.StrOpt("barbican_endpoint"),
    cfg.StrOpt("barbican_endpoint_type", default="public"),
    cfg.StrOpt("barbican_region_name"),
)
"""The options that select the endpoint, for a host without castellan, which declares them."""


def check(report: Report, conf: Any, users: ServiceUsers, logged_in: set[str]) -> None:
    """Check the key manager. logged_in: the configuration groups with working credentials."""
    group = users.find_credentials_group(CREDENTIALS[0])
    if group is None or group in logged_in:
        report.check("barbican", _ADDRESS, lambda: _check_access(conf, users, group), optional=True)


def _check_access(conf: Any, users: ServiceUsers, group: str | None) -> str:
    is_required = conf.glance.verify_glance_signatures
    if not keys.is_installed():
        if is_required or _is_offered(conf, users):
            details = f"Keys and signatures cannot be read: {keys.NOT_INSTALLED}."
            raise (CheckFailed if is_required else CheckWarning)(details, "Install Kilonova with the extra `keys`")
        return ""
    manager = keys.KeyManager(conf, users.get_tokens)
    try:
        if not manager.exists():
            if is_required:
                raise CheckFailed("[glance] verify_glance_signatures is set, but the catalog has no key manager.")
            return ""
    except keys.KeyUnreadable as error:
        raise CheckFailed(error.text, "[key_manager] backend") from error
    try:
        manager.check_access()
    except keys.KeyForbidden as error:
        fix = f"[keystone_authtoken] in the configuration of barbican, or the roles of the user in [{group}]"
        raise CheckFailed(error.text, fix) from error
    return "answers, and accepts the service user's token"


def _is_offered(conf: Any, users: ServiceUsers) -> bool:
    conf.register_opts(_ADDRESS_OPTS, group="barbican")
    options = conf.barbican
    selection = (("key-manager",), (options.barbican_endpoint_type,), options.barbican_region_name, None)
    try:
        return bool(options.barbican_endpoint or users.get_tokens().endpoint(*selection))
    except (EndpointNotFound, CredentialsUnusable):
        return False
