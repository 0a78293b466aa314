"""Options for the services that compute calls: `[keystone]`, `[placement]`, `[neutron]`, `[glance]`, `[cinder]` …

keystoneauth registers the options for credentials (`auth_type`, `auth_url`, `username` …) when they are used.
"""

from __future__ import annotations

from typing import Any

from oslo_config import cfg


def _connection() -> tuple[cfg.Opt, ...]:
    return (
        cfg.StrOpt("cafile", help="Certificate authorities for TLS."),
        cfg.StrOpt("certfile", help="Client certificate for TLS."),
        cfg.StrOpt("keyfile", help="Key of the client certificate."),
        cfg.BoolOpt("insecure", default=False, help="Do not check the certificate of the service."),
        cfg.FloatOpt("timeout", help="Seconds to wait for an answer; unset is 60."),
    )


def _endpoint(service_type: str) -> tuple[cfg.Opt, ...]:
    return (
        cfg.StrOpt("service-type", default=service_type, help="Type in the catalog."),
        cfg.StrOpt("service-name", help="Name in the catalog; unset takes the first of the type."),
        cfg.ListOpt("valid-interfaces", default=["internal", "public"], help="Interfaces, best first."),
        cfg.StrOpt("region-name", help="Region in the catalog."),
        cfg.StrOpt("endpoint-override", help="URL to use in the place of the catalog's."),
    )


KEYSTONE = (*_connection(), *_endpoint("identity"))
PLACEMENT = (*_connection(), *_endpoint("placement"))
NEUTRON = (
    *_connection(),
    *_endpoint("network"),
    cfg.BoolOpt(
        "service_metadata_proxy",
        default=False,
        help="Whether guests' metadata requests come through Neutron's proxy, which adds the server's id.",
    ),
    cfg.StrOpt(
        "metadata_proxy_shared_secret",
        default="",
        secret=True,
        help="Secret with which that proxy signs its requests.",
    ),
    cfg.StrOpt(
        "default_floating_pool",
        default="nova",
        help="Network, by name or id, from which `POST /os-floating-ips` allocates if the request names no pool.",
    ),
)
GLANCE = (*_connection(), *_endpoint("image"))
CYBORG = (*_connection(), *_endpoint("accelerator"))
IRONIC = (*_connection(), *_endpoint("baremetal"))
MANILA = (
    *_connection(),
    *_endpoint("shared-file-system"),
    cfg.IntOpt(
        "share_apply_policy_timeout",
        default=10,
        help="Seconds to wait until the service has given a host access to a share.",
    ),
)
CINDER = (
    *_connection(),
    cfg.StrOpt(
        "catalog_info",
        default="volumev3::publicURL",
        regex=r"^[\w-]+:[\w-]*:.*$",
        help="Type, name and interface in the catalog, with colons between.",
    ),
    cfg.StrOpt("endpoint_template", help="URL to use in the place of the catalog's; a project at its end is ignored."),
    cfg.StrOpt("os_region_name", help="Region in the catalog."),
    cfg.BoolOpt("cross_az_attach", default=True, help="Whether server and volume may be in different zones."),
)
SERVICE_USER = (
    *_connection(),
    cfg.BoolOpt(
        "send_service_user_token", default=False, help="A service token is always sent. Setting false gets a warning."
    ),
)
VENDORDATA_DYNAMIC_AUTH = _connection()


def connection_options(conf: Any, group: str) -> Any:
    """Return the TLS options and the timeout of a group.

    keystonemiddleware declares those of `[keystone_authtoken]` when it is imported, which agents and conductors never
    do. So they are read into an object of their own, like those of a group that the application does not declare.
    """
    if group != "keystone_authtoken" and "cafile" in conf[group]:
        return conf[group]
    own = cfg.ConfigOpts()
    own.register_opts([*_connection(), cfg.IntOpt("http_connect_timeout")], group=group)
    own([], default_config_files=list(conf.config_file), default_config_dirs=[])
    own.set_default("timeout", own[group].http_connect_timeout, group=group)
    return own[group]
