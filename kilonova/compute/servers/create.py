"""Server creation: validates the request, then checks the quota and stores it in one transaction.

This happens before the 202 response. The workflow `boot` does the rest.
"""

from __future__ import annotations

import base64
import re
import unicodedata
from collections.abc import Mapping, Sequence
from dataclasses import field
from typing import Any

import msgspec

from kilonova.cells.cell_databases import API
from kilonova.compute import accelerators, crash_safe_call, extra_spec_rules, images, quotas, way_back
from kilonova.compute.api_context import ApiContext
from kilonova.compute.conductor_wakeup import wake
from kilonova.compute.flavors import get_for_boot as flavor_for_boot
from kilonova.compute.keypairs import get_for_boot as key_for_boot
from kilonova.compute.notifications import resources
from kilonova.compute.servers import flavor_image_validation, requested_destination, unique_names
from kilonova.compute.servers.group_membership import join, resolve_group_hint
from kilonova.compute.servers.key_access import choose_certificates, has_tpm, is_signed
from kilonova.compute.servers.network import boot_networks
from kilonova.compute.servers.storage import block_device_volumes, boot_devices, boot_volumes
from kilonova.compute.servers.storage.boot_devices import BootDevices
from kilonova.core import clock, ids
from kilonova.core.context import Context
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Forbidden, Invalid, OverQuota
from kilonova.core.pci import ports
from kilonova.core.pci.requests import to_json
from kilonova.core.scheduling.request_spec import FlavorSpec, ImageSpec, RequestSpec
from kilonova.core.server import OWNER_PROJECT_NAME, OWNER_USER_NAME, STRICT_HARDWARE, BlockDevice, Server, ServerExtra
from kilonova.db.queries import build_requests as request_queries
from kilonova.db.queries.workflows import journal
from kilonova.db.queries.workflows.new_workflow import ActionRecord, NewWorkflow

_MAX_SERVERS_PER_REQUEST = 1000
_SEPARATOR = re.compile(r"[ _.]")
_NOT_ALLOWED = re.compile(r"[^a-z0-9-]")
_MAX_LABEL_LENGTH = 63


class CountsInvalid(Invalid):
    """min_count is larger than max_count."""

    code, message = "counts_invalid", "min_count must be <= max_count"


class TooManyServers(Invalid):
    """One request would create more servers than one transaction should store."""

    code = "too_many_servers"
    message = "A request can create {most} servers at most, and this one would create {count}. Send several requests."


class MultiCreateInvalid(Invalid):
    """A multi-create request has a port, fixed IP or hostname, which only one server can have."""

    code, message = "multi_create_invalid", "{what} cannot be used when more than one server is requested."


class ZeroDiskFlavorForbidden(Forbidden):
    """The flavor has no root disk, the server is not volume-backed, and policy does not allow that."""

    code = "zero_disk_flavor"
    message = "Only volume-backed servers are allowed for flavors with zero disk."


class MetadataOverQuota(OverQuota):
    """Too many metadata items."""

    code, message = "metadata_over_quota", "The quota for metadata items ({limit}) is exceeded."


class FilesOverQuota(OverQuota):
    """Too many or too large injected files."""

    code, message = "files_over_quota", "The quota for injected {what} ({limit}) is exceeded."


class CertificatesUnsupported(Invalid):
    """Trusted image certificates were given for a server that boots from a volume."""

    code = "certificates_need_image"
    message = "Image certificate validation is not supported when booting from volume"


class PortResourceRequestUnsupported(Invalid):
    """The port has a resource request, which requires microversion 2.72."""

    code = "port_needs_version"
    message = (
        "Port {port} needs resources of the host, such as a guaranteed bandwidth. New servers may use such ports from "
        "microversion 2.72 on."
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class CreateRequest:
    """A request to create one or more identical servers. The `may_*` fields say what policy allows the caller."""

    name: str
    flavor_ref: str
    image_ref: str = ""
    min_count: int = 1
    max_count: int = 1
    networks: list[dict[str, Any]] | str | None = None
    security_groups: list[str] = field(default_factory=list)
    availability_zone: str | None = None
    metadata: dict[str, str] = field(default_factory=dict)
    description: str | None = None
    hostname: str | None = None
    key_name: str | None = None
    user_data: str | None = None
    config_drive: bool = False
    admin_password: str | None = None
    disk_config: str | None = None
    access_ip_v4: str | None = None
    access_ip_v6: str | None = None
    personality: list[dict[str, str]] = field(default_factory=list)
    tags: list[str] = field(default_factory=list)
    trusted_certs: list[str] | None = None
    legacy_devices: list[dict[str, Any]] | None = None
    devices: list[dict[str, Any]] | None = None
    hints: dict[str, list[str]] = field(default_factory=dict)
    host: str | None = None
    node: str | None = None
    multiattach_allowed: bool = True
    port_resources_allowed: bool = True
    may_force_host: bool = False
    may_attach_external: bool = False
    may_zero_disk: bool = False


@dataclass(frozen=True, slots=True)
class CreateResult:
    """The created servers, their reservation id, and their shared administrator password, if any."""

    servers: list[Server]
    reservation_id: str
    admin_password: str | None


def create(api: ApiContext, ctx: Context, request: CreateRequest) -> CreateResult:
    """Validate a server create request, store it, and start the workflow `boot`.

    Raises flavor, image, network, volume and quota errors, and NameTaken; nothing is stored in that case.
    """
    if request.min_count > request.max_count:
        raise CountsInvalid
    flavor = flavor_for_boot(api, ctx, request.flavor_ref)
    target = requested_destination.resolve(
        api, request.availability_zone, request.host, request.node, may_force=request.may_force_host, ctx=ctx
    )
    image = images.get_for_boot(api, ctx, request.image_ref) if request.image_ref else None
    devices = boot_devices.from_request(
        api,
        ctx,
        legacy=request.legacy_devices,
        modern=request.devices,
        image=image,
        flavor=flavor,
        zone=target.zone,
        multiattach_allowed=request.multiattach_allowed,
        count=request.max_count,
    )
    _check_root(request, flavor, devices)
    check_limits(api, ctx, request.metadata, request.personality)
    boot_image = devices.image or ImageSpec()
    pci_requests = flavor_image_validation.check(flavor, boot_image, api.settings.pci_aliases, strict=True)
    way_back.check_memory_encryption(api, flavor.extra_specs, boot_image.properties)
    profile_groups = accelerators.fetch_resource_groups(api, ctx, flavor)
    interfaces = boot_networks.resolve_interfaces(
        api, ctx, request.networks, may_attach_external=request.may_attach_external
    )
    _check_ports(request, interfaces)
    _check_multi_create(request, interfaces)
    groups = boot_networks.resolve_security_groups(api, ctx, request.security_groups)
    most = boot_networks.check_quota(api, ctx, interfaces, request.min_count, request.max_count)
    key = key_for_boot(api, ctx, request.key_name)
    group = resolve_group_hint(api, ctx, request.hints.get("group"))
    spec = RequestSpec(
        project_id=ctx.project_id,
        user_id=ctx.user_id,
        flavor=flavor,
        image=boot_image,
        is_bfv=devices.is_bfv,
        availability_zone=devices.zone,
        force_hosts=target.force_hosts,
        force_nodes=target.force_nodes,
        requested_destination=target.destination,
        scheduler_hints=request.hints,
        group=group,
        security_groups=tuple(groups),
        requested_networks=tuple(interfaces),
        pci_requests=(*ports.list_requests(interfaces, flavor.extra_specs, boot_image.properties), *pci_requests),
        requested_resources=(*profile_groups, *accelerators.fetch_port_groups(api, ctx, interfaces)),
    )
    template = _build_template(api, ctx, request, flavor, boot_image, devices, key)
    return _store(api, ctx, request, spec, template, devices, most)


class BootParams(msgspec.Struct, frozen=True, omit_defaults=True):
    """Parameters of the workflow `boot`, which schedules new servers and hands them over to their cells.

    fault: {"code", "text"}, for servers that go to ERROR without scheduling.
    sealed_password: the encrypted administrator password.
    password: set only in workflows stored by release 0.1.0.
    """

    servers: tuple[str, ...]
    fault: dict[str, Any] | None = None
    sealed_password: str | None = None
    password: str | None = None


def _check_root(request: CreateRequest, flavor: FlavorSpec, devices: BootDevices) -> None:
    if flavor.root_gb == 0 and not devices.is_bfv and not request.may_zero_disk:
        raise ZeroDiskFlavorForbidden
    if request.trusted_certs and devices.is_bfv:
        raise CertificatesUnsupported
    if devices.image is not None:
        images.check_use(devices.image, is_bfv=devices.is_bfv, resized=request.disk_config == "AUTO")


def check_limits(
    api: ApiContext, ctx: Context, metadata: Mapping[str, str], personality: Sequence[dict[str, str]]
) -> None:
    """Check the quotas of metadata and injected files. Raises MetadataOverQuota and FilesOverQuota."""
    if not metadata and not personality:
        return
    extra_spec_rules.validate_own(metadata)
    limits = quotas.get_caller_limits(api, ctx)
    if 0 <= limits["metadata_items"] < len(metadata):
        raise MetadataOverQuota(limit=limits["metadata_items"])
    if 0 <= limits["injected_files"] < len(personality):
        raise FilesOverQuota(what="files", limit=limits["injected_files"])
    for file in personality:
        if 0 <= limits["injected_file_path_length"] < len(file["path"]):
            raise FilesOverQuota(what="file path length", limit=limits["injected_file_path_length"])
        if 0 <= limits["injected_file_content_bytes"] < len(base64.b64decode(file["contents"])):
            raise FilesOverQuota(what="file content bytes", limit=limits["injected_file_content_bytes"])


def _check_ports(request: CreateRequest, interfaces: list[boot_networks.Interface]) -> None:
    port_with_request = next((interface["port"] for interface in interfaces if "resource_request" in interface), None)
    if port_with_request and not request.port_resources_allowed:
        raise PortResourceRequestUnsupported(port=port_with_request)


def _check_multi_create(request: CreateRequest, interfaces: list[boot_networks.Interface]) -> None:
    if request.max_count == 1:
        return
    if any(interface["port"] for interface in interfaces):
        raise MultiCreateInvalid(what="A port")
    if any(interface["fixed_ip"] for interface in interfaces):
        raise MultiCreateInvalid(what="A fixed IP")
    if request.hostname:
        raise MultiCreateInvalid(what="A hostname")


def _build_template(
    api: ApiContext,
    ctx: Context,
    request: CreateRequest,
    flavor: FlavorSpec,
    image: ImageSpec,
    devices: BootDevices,
    key: Any,
) -> tuple[Server, ServerExtra]:
    root = next(device for device in devices.devices if device.boot_index == 0)
    properties = image.properties
    server = Server(
        uuid="",
        project_id=ctx.project_id,
        user_id=ctx.user_id,
        display_name=request.name,
        display_description=request.description,
        hostname=request.hostname or "",
        availability_zone=devices.zone,
        image_ref=request.image_ref,
        kernel_id=str(properties.get("kernel_id", "")),
        ramdisk_id=str(properties.get("ramdisk_id", "")),
        instance_type_id=flavor.id,
        memory_mb=flavor.memory_mb,
        vcpus=flavor.vcpus,
        root_gb=flavor.root_gb,
        ephemeral_gb=flavor.ephemeral_gb,
        reservation_id=ids.new_reservation_id(),
        key_name=request.key_name,
        key_data=key.public_key if key else None,
        os_type=properties.get("os_type"),
        architecture=properties.get("hw_architecture"),
        root_device_name=root.device_name,
        access_ip_v4=request.access_ip_v4,
        access_ip_v6=request.access_ip_v6,
        config_drive=request.config_drive or properties.get("img_config_drive") == "mandatory",
        auto_disk_config=_get_auto_disk_config(request, properties),
        metadata=request.metadata,
        system_metadata=images.build_system_metadata(image)
        | {"boot_roles": ",".join(ctx.roles or ()), STRICT_HARDWARE: "true"}
        | {OWNER_USER_NAME: ctx.user_name or "", OWNER_PROJECT_NAME: ctx.project_name or ""},
        flavor=msgspec.to_builtins(flavor),
        security_groups=list(request.security_groups),
        created_at=clock.utcnow(),
    )
    keypairs = [{"name": key.name, "type": key.type, "public_key": key.public_key}] if key else []
    extra = ServerExtra(
        user_data=request.user_data,
        personality=request.personality,
        trusted_certs=choose_certificates(api, request.trusted_certs, is_bfv=devices.is_bfv),
        keypairs=keypairs,
    )
    return server, extra


def _get_auto_disk_config(request: CreateRequest, properties: dict[str, Any]) -> bool:
    if request.disk_config is not None:
        return request.disk_config == "AUTO"
    return bool(images.get_auto_disk_config(properties))


def _store(
    api: ApiContext,
    ctx: Context,
    request: CreateRequest,
    spec: RequestSpec,
    template: tuple[Server, ServerExtra],
    devices: BootDevices,
    most: int,
) -> CreateResult:
    server, extra = template
    if of_flavor := [row for row in spec.pci_requests if row.requester is None]:  # a port's request is in its vif
        extra = msgspec.structs.replace(extra, pci_requests=to_json(of_flavor))
    database, tables = api.database(API)
    workflow, password = ids.new_uuid(), _choose_password(api, request)
    sealed = None if password is None else api.passwords.seal(password)
    token = api.passwords.seal_token(ctx.auth_token) if _needs_token(spec, devices) else None
    calls_cinder = boot_volumes.needs_cinder_calls(devices.devices, creates=token is None)
    order = ActionRecord(answered=not calls_cinder, sealed_token=token)
    fit = quotas.build_quota_check(api, ctx, spec)
    read_limits = quotas.build_caller_limits_reader(api, ctx) if spec.group is not None else None
    with database.write() as connection:
        unique_names.lock(api, connection, ctx.project_id)
        count = fit(connection, request.min_count, most)
        if count > _MAX_SERVERS_PER_REQUEST:  # other writers are blocked until these servers are stored
            raise TooManyServers(most=_MAX_SERVERS_PER_REQUEST, count=count)
        servers = [_build_numbered_server(server, index, count, request.hostname) for index in range(count)]
        unique_names.check(api, connection, ctx.project_id, [build_requests.display_name for build_requests in servers])
        if spec.group is not None and read_limits is not None:
            join(connection, read_limits, spec.group.uuid, ctx.user_id, [server.uuid for server in servers])
        build_requests = [
            request_queries.BuildRequest(item, extra, _copy_devices(devices.devices), list(request.tags))
            for item in servers
        ]
        request_queries.insert(connection, build_requests, msgspec.structs.replace(spec, num_instances=count))
        params = BootParams(tuple(item.uuid for item in servers), sealed_password=sealed)
        row = NewWorkflow(workflow, "boot", servers[0].uuid, params, ctx.to_message(), order)
        if calls_cinder:
            call = crash_safe_call.hold(connection, api, ctx, API, row)
        else:
            journal.insert(connection, tables, row)
    if spec.group is not None:
        resources.prepare_group(api, "add_member", spec.group.uuid)()
    if calls_cinder:
        boot_volumes.prepare(call, build_requests, creates=token is None)
    else:
        wake(api, API, workflow, ctx)
    return CreateResult(servers, server.reservation_id, password)


def _needs_token(spec: RequestSpec, devices: BootDevices) -> bool:
    """Return whether the build acts as the user: to create volumes, publish DNS names, or read or store keys."""
    return bool(
        block_device_volumes.select_volume_devices(list(devices.devices))
        or any(item.get("dns_domain") for item in spec.requested_networks)
        or has_tpm(spec.flavor.extra_specs, spec.image.properties)
        or is_signed(spec.image.properties)
    )


def _choose_password(api: ApiContext, request: CreateRequest) -> str | None:
    """Return the requested or a generated password; None if no key is configured to encrypt a generated one."""
    if request.admin_password is not None:
        return request.admin_password
    return ids.new_server_password(api.settings.password_length) if api.passwords else None


def _build_numbered_server(server: Server, index: int, count: int, hostname: str | None) -> Server:
    uuid = ids.new_uuid()
    name = format_numbered_name(server.display_name, index) if count > 1 else server.display_name
    return msgspec.structs.replace(
        server, uuid=uuid, display_name=name, hostname=hostname or derive_hostname(name, uuid), launch_index=index
    )


def _copy_devices(devices: list[BlockDevice]) -> list[BlockDevice]:
    return [msgspec.structs.replace(device, uuid=ids.new_uuid()) for device in devices]


def format_numbered_name(name: str, index: int) -> str:
    """Return the display name of a server in a multi-create request, such as `web-2`."""
    return f"{name}-{index + 1}"


def derive_hostname(name: str, uuid: str) -> str:
    """Derive a host name from a display name by Nova's rule: `Web_1.example.com` gives `web-1-example-com`.

    The result is a single label without dots. Accents are stripped and other characters dropped. If nothing remains,
    the result is `Server-<uuid>`.
    """
    plain = unicodedata.normalize("NFKD", name).encode("ascii", "ignore").decode().lower()
    label = _NOT_ALLOWED.sub("", _SEPARATOR.sub("-", plain))
    return label[:_MAX_LABEL_LENGTH].strip("-") or f"Server-{uuid}"
