"""The declared options of the two applications, Compute and Placement, by group."""

from __future__ import annotations

from collections.abc import Mapping

from oslo_config import cfg

from kilonova.conf.groups import (
    api,
    application_credential,
    archive,
    compute,
    consoles,
    database,
    default,
    devices,
    embedded,
    filter_scheduler,
    ha,
    http_server,
    keys,
    libvirt,
    libvirt_disks,
    libvirt_migration,
    live_migration,
    middleware,
    notifications,
    pci,
    periodic_tasks,
    placement_api,
    ports,
    prometheus,
    quota,
    rebalance,
    reconcilers,
    scheduler,
    service_clients,
    simulated,
    takeover,
    tracing,
    volumes,
)

Options = Mapping[str, tuple[cfg.Opt, ...]]

_SHARED: Options = {
    "http": http_server.OPTS,
    "oslo_middleware": middleware.OSLO_MIDDLEWARE,
    "cors": middleware.CORS,
    "prometheus": prometheus.OPTS,
    "tracing": tracing.OPTS,
}

COMPUTE: Options = {
    **_SHARED,
    "DEFAULT": (
        *default.OPTS,
        *periodic_tasks.OPTS,
        *libvirt.DEFAULT,
        *volumes.DEFAULT,
        *libvirt_disks.DEFAULT,
        *live_migration.DEFAULT,
        *consoles.DEFAULT,
    ),
    "api": api.OPTS,
    "api_database": database.OPTS,
    "application_credential": application_credential.OPTS,
    "archive": archive.OPTS,
    "rebalance": rebalance.OPTS,
    "reconcilers": reconcilers.OPTS,
    "cinder": service_clients.CINDER,
    "console": consoles.PROXY,
    "consoleauth": consoles.AUTH,
    "cyborg": service_clients.CYBORG,
    "devices": devices.OPTS,
    "embedded": embedded.OPTS,
    "compute": compute.OPTS,
    "database": database.OPTS,
    "filter_scheduler": filter_scheduler.OPTS,
    "glance": (*service_clients.GLANCE, *keys.GLANCE),
    "ha": ha.OPTS,
    "image_cache": libvirt.IMAGE_CACHE,
    "ironic": service_clients.IRONIC,
    "keystone": service_clients.KEYSTONE,
    "libvirt": (
        *libvirt.OPTS,
        *keys.LIBVIRT,
        *volumes.LIBVIRT,
        *libvirt_disks.OPTS,
        *libvirt_migration.OPTS,
        *live_migration.LIBVIRT,
    ),
    "manila": service_clients.MANILA,
    "metrics": filter_scheduler.METRICS,
    "mks": consoles.MKS,
    "move_batches": rebalance.MOVE_BATCHES,
    "pci": pci.OPTS,
    "neutron": service_clients.NEUTRON,
    "notifications": notifications.OPTS,
    "os_vif_ovs": ports.OS_VIF_OVS,
    "oslo_messaging_notifications": notifications.MESSAGING,
    "placement": service_clients.PLACEMENT,
    "quota": quota.OPTS,
    "scheduler": scheduler.OPTS,
    "serial_console": consoles.SERIAL,
    "service_user": service_clients.SERVICE_USER,
    "simulated": simulated.OPTS,
    "spice": consoles.SPICE,
    "takeover": takeover.OPTS,
    "vendordata_dynamic_auth": service_clients.VENDORDATA_DYNAMIC_AUTH,
    "vnc": consoles.VNC,
    "workarounds": (*filter_scheduler.WORKAROUNDS, *libvirt.WORKAROUNDS, *libvirt_disks.WORKAROUNDS),
}

PLACEMENT: Options = {
    **_SHARED,
    "DEFAULT": (default.STATE_PATH, default.SQLITE_SYNCHRONOUS, default.IGNORED_OPTIONS),
    "api": placement_api.API,
    "placement": placement_api.OPTS,
    "placement_database": database.OPTS,
}

APPLICATIONS: Mapping[str, Options] = {"compute": COMPUTE, "placement": PLACEMENT}

DECLARED: Mapping[str, cfg.Opt] = {
    f"{group}.{option.dest}": option
    for rows in (PLACEMENT, COMPUTE)
    for group, options in rows.items()
    for option in options
}
"""The options of both applications by `group.name`. One file may configure both."""
