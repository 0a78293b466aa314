"""MetadataSettings: the configuration of the metadata service, loaded once at startup."""

from __future__ import annotations

import logging
from dataclasses import field
from typing import Any

from kilonova.conf.load import ConfigError
from kilonova.conf.settings import option, read_settings
from kilonova.core import text_files
from kilonova.core.data_classes import dataclass
from kilonova.metadata import dynamic_vendor_data
from kilonova.metadata.dynamic_vendor_data import VendorServices

LOG = logging.getLogger(__name__)

_STATIC, _DYNAMIC = "StaticJSON", "DynamicJSON"


@dataclass(frozen=True, slots=True)
class MetadataSettings:
    """The metadata service's options from `[api]` and `[neutron]`.

    proxy: whether requests come from Neutron's metadata proxy.
    secret: the key with which the proxy signs requests.
    cache: the cache lifetime in seconds.
    static: the vendor data from a file; None unless `vendordata_providers` contains StaticJSON.
    vendor_services: the dynamic vendor data services; empty unless that option contains DynamicJSON.
    """

    proxy: bool = option("neutron.service_metadata_proxy")
    secret: str = option("neutron.metadata_proxy_shared_secret", repr=False)
    cache: float = option("api.metadata_cache_expiration")
    dhcp_domain: str = option("api.dhcp_domain")
    static: dict[str, Any] | None = field(default_factory=dict)
    vendor_services: VendorServices = field(default_factory=VendorServices)


def from_conf(conf: Any) -> MetadataSettings:
    """Return the settings of a loaded configuration. Raises ConfigError, CredentialsUnusable."""
    providers = conf.api.vendordata_providers
    for name in providers:
        if name not in (_STATIC, _DYNAMIC):
            LOG.warning("[api] vendordata_providers names %s, which is neither %s nor %s", name, _STATIC, _DYNAMIC)
    return read_settings(
        MetadataSettings,
        conf,
        static=_load_static_vendor_data(conf.api.vendordata_jsonfile_path) if _STATIC in providers else None,
        vendor_services=dynamic_vendor_data.from_conf(conf) if _DYNAMIC in providers else VendorServices(),
    )


def _load_static_vendor_data(path: str | None) -> dict[str, Any]:
    if not path:
        return {}
    try:
        document = text_files.read_json(path)
    except text_files.FileInvalid as error:
        raise ConfigError(f"[api] vendordata_jsonfile_path cannot be read: {error}.") from None
    if not isinstance(document, dict):
        raise ConfigError(f"[api] vendordata_jsonfile_path {path} has no JSON object.")
    return document
