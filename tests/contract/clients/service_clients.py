"""Kilonova's clients of other services, with the embedded services and the stand-ins, or with the real ones."""

import os
from contextlib import contextmanager
from dataclasses import dataclass

from kilonova.clients.auth import build_endpoint_lookup, create_password_tokens, create_rest_client
from kilonova.clients.rest import RestClient
from kilonova.conf.load import load
from kilonova.core.context import Context
from kilonova.http.transport import SocketTransport
from kilonova.wiring.process_components import build_clients
from tests.contract.clients import stand_ins
from tests.support.cloud import SECRETS, start_cloud
from tests.support.compute_client import BASE, PASSWORD


class StatusRecordingTransport:
    """A transport wrapper that records the status of each response."""

    def __init__(self, transport):
        self._transport, self.statuses = transport, []

    def send(self, *request):
        return self._recorded(self._transport.send(*request))

    def open(self, *request):
        return self._recorded(self._transport.open(*request))

    def _recorded(self, response):
        self.statuses.append(response[0])
        return response


@dataclass(frozen=True)
class Login:
    """How to reach a cloud. other: the name of a second member, and of its project."""

    transport: object
    auth_url: str
    password: str
    service_password: str
    other: str


class ContractCloud:
    """The clients and users of a contract test. `real` may change a test's set-up, never its expectations.

    clients: as Kilonova has them: the service user, with a service token. without_service_token: the same without it.
    member, other: contexts with the tokens of members of two projects. admin: of an administrator.
    """

    def __init__(self, login, *, real):
        self.real, self._login, self._conf = real, login, load(warn=False)
        self._transport = StatusRecordingTransport(login.transport if real else self._add_stand_ins())
        self._service = self.tokens("nova", "service", login.service_password)
        self.clients = build_clients(
            lambda group: create_rest_client(self._conf, group, self._transport, self._service)
        )
        self.without_service_token = build_clients(self.rest)
        self.member, self.other, self.admin = (self.context(name, name) for name in ("demo", login.other, "admin"))

    def _add_stand_ins(self):
        for group, url in stand_ins.ENDPOINTS.items():
            self._conf.set_override("endpoint_override", url, group)
        return stand_ins.add_stand_ins(self._login.transport, lambda token: self.clients.identity.validate(token))

    def tokens(self, user, project, password=None):
        login = self._login
        password = password or login.password
        return create_password_tokens(
            login.transport, auth_url=login.auth_url, username=user, password=password, project_name=project
        )

    def context(self, user, project, password=None):
        """The context of a request with a new token."""
        token = self.tokens(user, project, password).headers()["X-Auth-Token"]
        body = self.clients.identity.validate(token)
        roles = [role["name"] for role in body["roles"]]
        ids = {"user_id": body["user"]["id"], "project_id": body["project"]["id"]}
        return Context(auth_token=token, roles=roles, overwrite=False, **ids)

    def rest(self, group, ctx=None):
        """A plain client without a service token, for set-up. group: its options, such as `cinder`."""
        return (
            create_rest_client(self._conf, group, self._transport, self._service).without_service_token().as_user(ctx)
        )

    def compute(self, ctx):
        """A plain client of the Compute API."""
        endpoint = build_endpoint_lookup(self._service, ("compute",))
        return RestClient("compute", endpoint, self._transport, self._service).as_user(ctx)

    @property
    def status(self):
        """The status of the last response."""
        return self._transport.statuses[-1]


@contextmanager
def open_contract_cloud(directory):
    """Provide clients of the real services on the tests/openstack controller, else of the embedded ones."""
    if os.environ.get("KILONOVA_TEST_OPENSTACK"):
        transport = SocketTransport(cafile=os.environ.get("OS_CACERT"), timeout=120)
        password = os.environ["OS_PASSWORD"]
        yield ContractCloud(Login(transport, os.environ["OS_AUTH_URL"], password, password, "alt"), real=True)
        return
    with start_cloud(directory) as cloud:
        login = Login(cloud.transport, f"{BASE}/identity", PASSWORD, SECRETS.service_password, "alt_demo")
        yield ContractCloud(login, real=False)
