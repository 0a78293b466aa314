"""Options for the clients of the services that compute calls: `[keystone]`, `[neutron]`, `[cinder]` and others.

keystoneauth registers the options for credentials (`auth_type`, `auth_url`, `username` …) when they are used.
"""

from __future__ import annotations

from typing import Any

from oslo_config import cfg


def build_connection_opts() -> tuple[cfg.Opt, ...]:
    """Return the options for the TLS and the timeout of a connection to a service."""
    return (
        cfg.StrOpt("cafile", help="PEM file of the CAs that verify the service's TLS certificate."),
        cfg.StrOpt("certfile", help="PEM client certificate for TLS connections to the service."),
        cfg.StrOpt("keyfile", help="PEM private key of the client certificate in certfile."),
        cfg.BoolOpt("insecure", default=False, help="Do not verify the service's TLS certificate."),
        cfg.FloatOpt("timeout", help="Seconds to wait for the service's response; unset means 60."),
    )


def _build_endpoint_opts(service_type: str) -> tuple[cfg.Opt, ...]:
    return (
        cfg.StrOpt("service-type", default=service_type, help="Service type to look up in the catalog."),
        cfg.StrOpt("service-name", help="Service name to look up in the catalog; unset takes the first of the type."),
        cfg.ListOpt(
            "valid-interfaces",
            default=["internal", "public"],
            help="Endpoint interfaces to use, in order of preference.",
        ),
        cfg.StrOpt("region-name", help="Region of the service's endpoint in the catalog."),
        cfg.StrOpt("endpoint-override", help="Endpoint URL to use instead of the one in the catalog."),
    )


KEYSTONE = (*build_connection_opts(), *_build_endpoint_opts("identity"))
PLACEMENT = (*build_connection_opts(), *_build_endpoint_opts("placement"))
NEUTRON = (
    *build_connection_opts(),
    *_build_endpoint_opts("network"),
    cfg.BoolOpt(
        "service_metadata_proxy",
        default=False,
        help="Whether guests' metadata requests come through Neutron's proxy, which adds the server's id.",
    ),
    cfg.StrOpt(
        "metadata_proxy_shared_secret",
        default="",
        secret=True,
        help="Secret with which Neutron's metadata proxy signs its requests.",
    ),
    cfg.StrOpt("ovs_bridge", default="br-int", help="Open vSwitch bridge for ports whose binding names none."),
    cfg.StrOpt(
        "default_floating_pool",
        default="nova",
        help="Network, by name or id, from which `POST /os-floating-ips` allocates if the request names no pool.",
    ),
)
GLANCE = (
    *build_connection_opts(),
    *_build_endpoint_opts("image"),
    cfg.ListOpt("api_servers", help="One URL, which has the effect of endpoint_override unless that is set."),
)
CYBORG = (*build_connection_opts(), *_build_endpoint_opts("accelerator"))
IRONIC = (*build_connection_opts(), *_build_endpoint_opts("baremetal"))
MANILA = (
    *build_connection_opts(),
    *_build_endpoint_opts("shared-file-system"),
    cfg.IntOpt(
        "share_apply_policy_timeout",
        default=10,
        help="Seconds to wait until Manila has given a host access to a share.",
    ),
)
CINDER = (
    *build_connection_opts(),
    cfg.StrOpt(
        "catalog_info",
        default="volumev3::publicURL",
        regex=r"^[\w-]+:[\w-]*:.*$",
        help="Cinder's entry in the catalog, as service_type:service_name:interface.",
    ),
    cfg.StrOpt(
        "endpoint_template", help="Cinder URL to use instead of the catalog's; a project at its end is ignored."
    ),
    cfg.StrOpt("os_region_name", help="Region of Cinder's endpoint in the catalog."),
    cfg.BoolOpt(
        "cross_az_attach", default=True, help="Whether a server may attach a volume from another availability zone."
    ),
)
SERVICE_USER = (
    *build_connection_opts(),
    cfg.BoolOpt(
        "send_service_user_token",
        default=False,
        help="Ignored: a service token is always sent. Setting it to false logs a warning.",
    ),
)
VENDORDATA_DYNAMIC_AUTH = build_connection_opts()


def find_endpoint_override(conf: Any, group: str) -> tuple[str, str | None]:
    """Return the name of the option that replaces a service's URL in the catalog, and the URL if it is set."""
    options = conf[group]
    if group == "cinder":
        return "endpoint_template", options.endpoint_template
    if group == "glance" and not options.endpoint_override and len(options.api_servers or ()) == 1:
        return "api_servers", options.api_servers[0]
    return "endpoint_override", options.endpoint_override


def get_connection_options(conf: Any, group: str) -> Any:
    """Return an object with the TLS options and the timeout of an option group.

    If the group does not declare these options, they are read into a separate configuration object. This happens for
    `[keystone_authtoken]` in agents and conductors. They never import keystonemiddleware, which declares that group's
    options.
    """
    if group != "keystone_authtoken" and "cafile" in conf[group]:
        return conf[group]
    separate = cfg.ConfigOpts()
    separate.register_opts([*build_connection_opts(), cfg.IntOpt("http_connect_timeout")], group=group)
    separate([], default_config_files=list(conf.config_file), default_config_dirs=[])
    separate.set_default("timeout", separate[group].http_connect_timeout, group=group)
    return separate[group]
