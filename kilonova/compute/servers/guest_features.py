"""Guest features, such as vTPM or shares, that some server actions do not support."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from kilonova.compute import accelerators, hosts
from kilonova.compute.api_context import ApiContext
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Conflict, Invalid, KilonovaError
from kilonova.core.image_properties import is_true
from kilonova.core.pci.requests import from_json
from kilonova.core.server import Server
from kilonova.db.queries import servers, shares


class FeatureUnsupported(Invalid):
    """The action does not work for servers with this feature."""

    code = "feature_unsupported"
    message = "Operation '{action}' not supported for instance {server}, which has {feature}."


class SharesAttached(Conflict):
    """The action does not work for servers with shares."""

    code = "shares_attached"
    message = "Operation '{action}' not supported for instance {server}, which has {feature}. Detach them first."


@dataclass(frozen=True, slots=True)
class Feature:
    """A guest feature that some actions do not support.

    name: as shown in error messages.
    used_by: tests whether a server has it.
    error: raised by those actions.
    """

    name: str
    used_by: Callable[[ApiContext, Server], bool]
    error: type[KilonovaError] = FeatureUnsupported


def get_hw_setting(server: Server, key: str) -> Any:
    """Return a server's flavor extra spec `hw:x`, falling back to its image property `hw_x`."""
    value = (server.flavor.get("extra_specs") or {}).get(key)
    return server.system_metadata.get("image_" + key.replace(":", "_", 1)) if value is None else value


def _has_shares(api: ApiContext, server: Server) -> bool:
    return server.host is not None and bool(
        shares.list_for_server(hosts.get_cell(api, server.host).database, server.uuid)
    )


def _has_unmovable_pci_devices(api: ApiContext, server: Server) -> bool:
    if server.host is None or not (server.flavor.get("extra_specs") or {}).get("pci_passthrough:alias"):
        return False
    extra = servers.get_extras(hosts.get_cell(api, server.host).database, [server.uuid])[server.uuid]
    return not all(request.is_live_migratable for request in from_json(extra.pci_requests or "[]"))


def _has_unmovable_tpm(api: ApiContext, server: Server) -> bool:
    """Without the extra spec, only the host knows whether the TPM is encrypted."""
    security = (server.flavor.get("extra_specs") or {}).get("hw:tpm_secret_security")
    return security in ("user", "deployment") and server.strict_hardware and VTPM.used_by(api, server)


UNMOVABLE_PCI_DEVICES: Final = Feature("PCI devices whose alias is not live_migratable", _has_unmovable_pci_devices)
VTPM: Final = Feature("an emulated TPM", lambda _api, server: get_hw_setting(server, "hw:tpm_version") is not None)
ACCELERATOR_PORTS: Final = Feature(
    "ports with accelerators", lambda _api, server: accelerators.has_port_devices(server)
)
ACCELERATORS: Final = Feature("accelerators", lambda _api, server: accelerators.has_devices(server))
ENCRYPTED_MEMORY: Final = Feature(
    "encrypted memory", lambda _api, server: is_true(get_hw_setting(server, "hw:mem_encryption"))
)
SHARES: Final = Feature("shares", _has_shares, SharesAttached)
UNMOVABLE_TPM: Final = Feature("an encrypted TPM whose hw:tpm_secret_security is not host", _has_unmovable_tpm)
