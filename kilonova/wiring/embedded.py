"""Assembly of the embedded identity, image, network and volume services, each under its URL prefix.

All or some of them run in the Compute API's process or in a separate one. If identity is not among them, tokens come
from the Keystone in `[keystone_authtoken]`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field, replace
from functools import cache
from pathlib import Path
from typing import Any

from kilonova.clients import auth as client_auth
from kilonova.clients.auth import ServiceAccount
from kilonova.clients.compute import HttpCompute
from kilonova.clients.identity import HttpIdentity
from kilonova.clients.images import HttpImages
from kilonova.clients.rest import RestClient, Transport
from kilonova.conf.all_in_one import DEFAULT_REGION, Secrets
from kilonova.conf.groups.embedded import SERVICES
from kilonova.core import lazy_imports
from kilonova.core.data_classes import dataclass
from kilonova.core.metrics import OFF, Meters
from kilonova.embedded.external_events import AppWithEvents
from kilonova.embedded.identity.bootstrap import bootstrap as bootstrap_identity
from kilonova.embedded.identity.bootstrap import make_identity
from kilonova.embedded.identity.default_region import move_default_endpoints
from kilonova.embedded.identity.in_process_auth import DirectAuth, DirectTokens
from kilonova.embedded.identity.login_throttle import LoginThrottle
from kilonova.embedded.identity.model import IdentitySettings
from kilonova.embedded.identity.passwords import Verifier
from kilonova.embedded.identity.tables import PROJECTS
from kilonova.embedded.images import app as images
from kilonova.embedded.images.bootstrap import bootstrap as bootstrap_images
from kilonova.embedded.images.quotas import DEFAULTS as IMAGE_LIMITS
from kilonova.embedded.network import app as network
from kilonova.embedded.network import quotas as network_quotas
from kilonova.embedded.network.host_bandwidth import HostBandwidth
from kilonova.embedded.network.topology import bootstrap as bootstrap_network
from kilonova.embedded.resource.project_limits import DEFAULT_CLASS, UNLIMITED
from kilonova.embedded.volumes import app as volumes
from kilonova.embedded.volumes import quotas as volume_quotas
from kilonova.http import middleware
from kilonova.http.auth import Auth, Authenticator
from kilonova.http.operation import AnyOp
from kilonova.http.policy import Policy
from kilonova.http.router import Router
from kilonova.http.transport import SocketTransport
from kilonova.lab.calls import diff_and_replay_api
from kilonova.sql.engine import Database
from kilonova.wiring.process_components import Clients, ComputeCallbacks, WsgiApp, build_clients, build_on_first_request
from kilonova.wiring.service_users import ServiceUsers
from kilonova.wiring.www_authenticate import get_auth_uri

with lazy_imports.postpone():
    from kilonova.embedded.identity import app as identity_app
    from kilonova.embedded.network.load_balancer import app as load_balancer


@dataclass(frozen=True)
class EmbeddedSettings:
    """Settings of the embedded identity, image, network and volume services: URLs, storage and initial resources.

    services: the services to run.
    urls: catalogue endpoints of services that run elsewhere, by type.
    open: a function that opens a service's database.

    direct: issue and validate service tokens without HTTP.
    cheap_hashes: hash passwords with less work, for speed.
    """

    base_url: str
    image_dir: Path
    private_cidr: str
    public_cidr: str
    secrets: Secrets
    open: Callable[[str], Database]
    reset_admin: bool = False
    urls: Mapping[str, str] = field(default_factory=dict)
    services: tuple[str, ...] = SERVICES
    meters: Meters = OFF
    direct: bool = False
    starter_images: bool = True
    declared_images: frozenset[str] = frozenset()
    """The names of a cloud file's images, which take the place of starter images."""
    starter_networks: bool = True
    region: str = DEFAULT_REGION
    multiattach_type: bool = True
    cheap_hashes: bool = False
    has_dataplane: bool = False
    """Whether a data plane implements the networks for QEMU guests (see `NetworkContext`)."""
    volume_dir: Path | None = None
    """The directory of volume files; None if volumes hold no data."""

    @property
    def identity_url(self) -> str:
        """The URL of the embedded identity service."""
        return f"{self.base_url}/identity"

    def get_service_credentials(self, username: str) -> dict[str, str]:
        """Return the Keystone credentials of a service user."""
        return {
            "auth_url": self.identity_url,
            "username": username,
            "password": self.secrets.service_password,
            "project_name": "service",
        }


@cache
def build_streamed_router(*prefixes: str) -> Router:
    """Return a router of the operations that stream their request body, by full path under each prefix."""
    services: dict[str, tuple[AnyOp, ...]] = {"image": images.OPS, "lab": diff_and_replay_api.OPS}
    rows = [(f"/{name}{op.path}", op) for name, ops in services.items() for op in ops if op.stream]
    return Router(replace(op, path=prefix + path) for prefix in prefixes for path, op in rows)


class _EmbeddedIdentity:
    """The embedded identity service. It is ready once constructed, because the other services need its tokens."""

    def __init__(self, settings: EmbeddedSettings, database: Database, conf: Any, transport: Transport) -> None:
        self._settings, self._conf, self._transport, self.url = settings, conf, transport, settings.identity_url
        secrets = settings.secrets
        context = make_identity(
            database,
            IdentitySettings(application_credentials=conf.application_credential.user_limit),
            LoginThrottle(conf.embedded.lockout_failure_attempts, conf.embedded.lockout_duration),
        )
        self._context = replace(context, verifier=Verifier(cheap=settings.cheap_hashes))
        move_default_endpoints(database, settings.region)
        bootstrap_identity(
            self._context,
            admin_password=secrets.admin_password,
            demo_password=secrets.demo_password,
            alt_demo_password=secrets.alt_demo_password,
            service_password=secrets.service_password,
            base_url=settings.base_url,
            reset_admin=settings.reset_admin,
            region=settings.region,
            urls=settings.urls,
            limits={"image": IMAGE_LIMITS},
        )
        self.auth: Authenticator = DirectAuth(self._context) if settings.direct else self._create_http_auth()

    def _create_http_auth(self) -> Auth:
        options = {
            "auth_type": "password",
            "user_domain_id": "default",
            "project_domain_id": "default",
            "www_authenticate_uri": self.url,
        }
        auth = Auth(self._conf, self._transport, self._settings.get_service_credentials("nova") | options)
        self._context.on_revoke(lambda gone: auth.invalidate(gone.secret) if gone.secret else auth.invalidate_all())
        return auth

    def create_service_account(self, username: str) -> ServiceAccount:
        if self._settings.direct:
            return DirectTokens(self._context, username)
        return client_auth.create_password_tokens(self._transport, **self._settings.get_service_credentials(username))

    def get_owner_projects(self) -> tuple[str, str]:
        with self._context.database.read() as connection:
            projects = {row["name"]: row["id"] for row in PROJECTS.find(connection)}
        return projects["admin"], projects["demo"]

    def create_apps(self) -> dict[str, WsgiApp]:
        app = build_on_first_request(lambda: identity_app.make_app(self._context, self.url))
        options = middleware.load_settings(self._conf, meters=self._settings.meters)
        return {"identity": middleware.build_pipeline(app, service="identity", settings=options)}


class _ExternalIdentity:
    """An external Keystone in place of embedded identity. The service project owns the initial resources."""

    def __init__(self, conf: Any) -> None:
        self.auth, self.url = Auth(conf), get_auth_uri(conf)
        self._tokens = ServiceUsers(conf).get_tokens()

    def create_service_account(self, _username: str) -> ServiceAccount:
        return self._tokens

    def get_owner_projects(self) -> tuple[str, str]:
        project = self._tokens.project_id()
        return project, project

    def create_apps(self) -> dict[str, WsgiApp]:
        return {}


class EmbeddedServices:
    """The embedded identity, image, network and volume services of one process.

    The constructor creates the identity service, because the others need its tokens; `build` creates the others.

    route: wraps an HTTP transport so that requests to these services stay in the process.
    """

    def __init__(
        self, settings: EmbeddedSettings, conf: Any, route: Callable[[Transport], Transport], policy: Policy
    ) -> None:
        self.settings, self._conf, self._route, self._policy = settings, conf, route, policy
        self._transport = route(SocketTransport())
        self.databases = {service: settings.open(service) for service in settings.services}
        own = self.databases.get("identity")
        self._identity = _EmbeddedIdentity(settings, own, conf, self._transport) if own else _ExternalIdentity(conf)
        self.auth: Authenticator = self._identity.auth
        self.streamed = build_streamed_router("") if "images" in settings.services else Router(())
        """Operations that read their request body themselves, as a stream."""

    def create_service_account(self, username: str) -> ServiceAccount:
        """Return the token source of a service user."""
        return self._identity.create_service_account(username)

    def create_clients(self) -> Clients:
        """Create the clients with which compute calls other services."""
        return build_clients(ServiceUsers(self._conf, self._route, self.create_service_account("nova")).create_client)

    def build_middleware(self, service: str, policy: Policy | None = None) -> Callable[[WsgiApp], WsgiApp]:
        """Return a function that wraps a service's WSGI application in the middleware pipeline.

        policy: decides who is an administrator; by default compute's policy.
        """
        options = middleware.load_settings(self._conf, meters=self.settings.meters, streamed=self.streamed)
        return lambda app: middleware.build_pipeline(
            app, service=service, settings=options, auth=self.auth, policy=policy or self._policy
        )

    def build(self, clients: Clients, compute_url: str) -> tuple[dict[str, WsgiApp], list[Any]]:
        """Create the services; return their WSGI applications by URL prefix and the components to start.

        clients: the image service reads project limits from identity, and the volume service reads images.
        compute_url: where network and volumes send events.
        Raises RemoteUnavailable if an external Keystone is unreachable.
        """
        admin, demo = self._identity.get_owner_projects()
        apps, parts = self._identity.create_apps(), []
        if "images" in self.settings.services:
            apps["image"] = self.build_middleware("image")(self._create_image_app(admin, clients.identity))
        if "network" in self.settings.services:
            net, bandwidth = self._create_network_app(clients, compute_url, admin, demo)
            apps["networking"] = self.build_middleware("network")(net)
            balancers = build_on_first_request(lambda: load_balancer.make_app(net.api, self._identity.url))
            apps["load-balancer"] = self.build_middleware("load-balancer")(balancers)
            parts += [net, bandwidth.periodic]
        if "volumes" in self.settings.services:
            disks = self._create_volume_app(clients.images, compute_url)
            apps["volume"] = self.build_middleware("volume")(disks)
            parts.append(disks)
        return apps, parts

    def remove_quotas(self) -> None:
        """Lift the volume service's quotas, and the network service's quotas for all existing projects."""
        with self.databases["identity"].read() as connection:
            projects = PROJECTS.find(connection)
        with self.databases["network"].write() as connection:
            for project in projects:
                network_quotas.LIMITS.change(
                    connection, project["id"], dict.fromkeys(network_quotas.DEFAULTS, UNLIMITED)
                )
        with self.databases["volumes"].write() as connection:
            volume_quotas.LIMITS.change_class(
                connection, DEFAULT_CLASS, dict.fromkeys(volume_quotas.DEFAULTS, UNLIMITED)
            )

    def _create_image_app(self, owner: str, identity: HttpIdentity) -> WsgiApp:
        region = self._conf.keystone.region_name
        context = images.make_context(
            self.databases["images"],
            self.settings.image_dir,
            lambda project: identity.get_limits(project, region),  # not with a token that may have expired
        )
        if self.settings.starter_images:
            bootstrap_images(context, owner=owner, omit=self.settings.declared_images)
        app: WsgiApp = images.make_app(context, self._identity.url)
        return app

    def _create_network_app(
        self, clients: Clients, compute_url: str, admin: str, demo: str
    ) -> tuple[Any, HostBandwidth]:
        database, options = self.databases["network"], self._conf.embedded
        bandwidth = HostBandwidth(
            database, clients.placement, bandwidth=options.host_bandwidth, packet_rate=options.host_packet_rate
        )
        compute = self._create_compute_client(compute_url, "neutron")
        net = network.make_app(
            database,
            notifier=compute,
            auth_uri=self._identity.url,
            guaranteed=bandwidth.request_sync,
            has_dataplane=self.settings.has_dataplane,
            list_compute_zones=compute.list_zones,
        )
        self.network = net.api
        if self.settings.starter_networks:
            ranges = {"private_cidr": self.settings.private_cidr, "public_cidr": self.settings.public_cidr}
            bootstrap_network(database, admin_project=admin, demo_project=demo, **ranges)
        return net, bandwidth

    def _create_volume_app(self, image_client: HttpImages, compute_url: str) -> AppWithEvents:
        files = None
        if self.settings.volume_dir is not None:
            from kilonova.embedded.volumes.file_backend import FileBackend  # a simulated cloud starts without it

            files = FileBackend(self.settings.volume_dir, image_client)
        return volumes.make_app(
            self.databases["volumes"],
            images=lambda ctx, image: image_client.as_user(ctx).show(image),
            compute=self._create_compute_client(compute_url, "cinder"),
            files=files,
            image_service=image_client,
            auth_uri=self._identity.url,
            multiattach_type=self.settings.multiattach_type,
        )

    def _create_compute_client(self, compute_url: str, username: str) -> ComputeCallbacks:
        tokens = self.create_service_account(username)
        return ComputeCallbacks(
            HttpCompute(RestClient("compute", compute_url, self._transport, tokens, microversion="compute"))
        )
