"""What a case works with: new projects and users, and clients that keep each exchange."""

import json
import uuid
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property, partialmethod

from tests.differential.services.definition import SERVICE_NAMES, get_service
from tests.support.api_client import Response
from tests.support.waiting import wait_until

USER_PASSWORD = "differential"
TIMEOUT_S = 90


@dataclass(frozen=True)
class Client:
    """Sends requests as one user to one service. A POST that returns a resource schedules its deletion.

    version: the microversion of the volume service. is_recorded: the exchanges are compared.
    """

    run: "Run"
    name: str
    token: str | None
    endpoint: str
    user_id: str | None = None
    project_id: str | None = None
    version: str | None = None
    is_recorded: bool = True

    def on(self, endpoint):
        """Return this user's client for another service, whose exchanges are not compared."""
        return replace(self, endpoint=endpoint, version=None, is_recorded=False)

    def at(self, version):
        return replace(self, version=version)

    def with_token(self, name, token):
        return replace(self, name=name, token=token)

    @property
    def unrecorded(self):
        return replace(self, is_recorded=False)

    def request(self, method, path, body=None, headers=None):
        """Send a JSON document or bytes, and return the Response whatever its status is."""
        own = {"Accept": "application/json"} | ({"X-Auth-Token": self.token} if self.token else {})
        own |= {"OpenStack-API-Version": f"volume {self.version}"} if self.version else {}
        own |= {} if body is None else {"Content-Type": "application/json"}
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        cloud = self.run.cloud
        response = Response(*cloud.send(method, cloud.endpoints[self.endpoint] + path, own | (headers or {}), data))
        if method == "POST" and response.status < 300 and "/action" not in path:
            for resource in _list_resources(response.body):
                collection = path.partition("?")[0]
                self.run.name(resource["id"], collection.rpartition("/")[2].removesuffix("s"))
                self.run.delete_later(f"{collection}/{resource['id']}", self.endpoint)
        if self.is_recorded:
            self._record(method, path, body, response)
        return response

    get, head, delete = (
        partialmethod(request, "GET"),
        partialmethod(request, "HEAD"),
        partialmethod(request, "DELETE"),
    )
    post, put, patch = (partialmethod(request, "POST"), partialmethod(request, "PUT"), partialmethod(request, "PATCH"))

    def ok(self, method, path, body=None, headers=None):
        """Send a request that must succeed, and return the body of its response."""
        response = self.request(method, path, body, headers)
        assert response.status < 300, f"{method} {path} {body}: {response.status} {response.body}"
        return response.body

    def create(self, path, body):
        """Send a POST that must succeed, and return the new resource."""
        return _list_resources(self.ok("POST", path, body))[0]

    def wait(self, path, is_done):
        """Read a path until `is_done` accepts the Response, and return that. Only the last exchange is compared."""

        def read():
            response = self.unrecorded.get(path)
            return is_done(response) and response

        response = wait_until(read, TIMEOUT_S, interval=0.3)
        if self.is_recorded:
            self._record("GET", path, None, response)
        return response

    def _record(self, method, path, body, response):
        shown = f"<{len(body)} bytes>" if isinstance(body, bytes) else json.dumps(body)
        words = self.name, method, path, body is not None and shown, self.version and f"@{self.version}"
        self.run.exchanges.append(
            {
                "request": " ".join(word for word in words if word),
                "status": response.status,
                "headers": {name.lower(): value for name, value in response.headers.items()},
                "body": response.body,
            }
        )


def _list_resources(body):
    """Return the resources in the response to a create request: itself, its member, or its member's items."""
    if not isinstance(body, dict):
        return []
    found = [body] if "id" in body else next(iter(body.values()), None)
    return [item for item in (found if isinstance(found, list) else [found]) if isinstance(item, dict) and "id" in item]


def log_in_as_admin(cloud):
    """Return a token of the cloud's own administrator, who creates and removes the users of the cases."""
    return Run(cloud, "identity", None).log_in("admin", "admin", cloud.admin_password)


class Run:
    """One run of a case. Its users are created on first use, and all but `other` belong to the project `project`.

    names: a name that is the same in each run, for each id or other generated value. exchanges: what is compared.
    """

    def __init__(self, cloud, endpoint, admin_token):
        self.cloud, self.exchanges, self._created = cloud, [], []
        self._suffix = uuid.uuid4().hex[:12]
        self.names = {self._suffix: "run"}
        self.anonymous = Client(self, "anonymous", None, endpoint)
        self._operator = Client(self, "operator", admin_token, "identity", is_recorded=False)

    def unique(self, name):
        """Return a name that no other run uses."""
        return f"{name}-{self._suffix}"

    def name(self, value, kind):
        """Compare a generated value by its kind and the number of the exchange that returned it. Return the value."""
        self.names.setdefault(str(value), f"{kind} {len(self.exchanges)}")
        return value

    def delete_later(self, path, endpoint=None):
        """Have the administrator delete a path at the end of the case."""
        self._created.append((endpoint or self.anonymous.endpoint, path))

    def delete_now(self, path):
        """Have the administrator delete a resource that the case has created."""
        if self._operator.on(self.anonymous.endpoint).delete(path).status < 300:
            self._created.remove((self.anonymous.endpoint, path))

    project = cached_property(lambda self: self._create("project", "project"))
    other_project = cached_property(lambda self: self._create("project", "other-project"))
    member = cached_property(lambda self: self._add_user("member", "member"))
    reader = cached_property(lambda self: self._add_user("reader", "reader"))
    manager = cached_property(lambda self: self._add_user("manager", "manager"))
    admin = cached_property(lambda self: self._add_user("admin", "admin"))
    service = cached_property(lambda self: self._add_user("service", "service"))
    other = cached_property(lambda self: self._add_user("other", "member"))

    def _create(self, kind, name, **fields):
        body = {kind: {"name": self.unique(name), "domain_id": "default"} | fields}
        created = self._operator.create(f"/{kind}s", body)["id"]
        self.names[created] = name
        self._created.insert(0, self._created.pop())  # deleted after the resources that it owns
        return created

    def _add_user(self, name, role):
        project, project_name = (self.other_project, "other-project") if name == "other" else (self.project, "project")
        user = self._create("user", name, password=USER_PASSWORD)
        (found,) = self._operator.ok("GET", f"/roles?name={role}")["roles"]
        self.names[found["id"]] = f"role {role}"
        self._operator.ok("PUT", f"/projects/{project}/users/{user}/roles/{found['id']}")
        token = self.log_in(self.unique(name), self.unique(project_name), USER_PASSWORD)
        return replace(self.anonymous, name=name, token=token, user_id=user, project_id=project)

    def log_in(self, user, project, password):
        """Return a token for a user and a project of the default domain, by their names."""
        domain = {"domain": {"id": "default"}}
        identity = {"methods": ["password"], "password": {"user": {"name": user, "password": password} | domain}}
        body = {"auth": {"identity": identity, "scope": {"project": {"name": project} | domain}}}
        return self.anonymous.on("identity").post("/auth/tokens", body).headers["x-subject-token"]

    def clean(self):
        """Delete what the case has created, newest first. Return the paths that could not be deleted."""
        deletes = {service.endpoint: service.delete for service in map(get_service, SERVICE_NAMES)}

        def is_gone(endpoint, path):
            delete = deletes.get(endpoint, Client.delete)
            return delete(self._operator.on(endpoint), path).status in (200, 204, 404, 405)

        def delete_all():
            self._created = [entry for entry in self._created[::-1] if not is_gone(*entry)][::-1]
            return not self._created

        with suppress(AssertionError):
            wait_until(delete_all, TIMEOUT_S / 3, interval=0.5)
        return [path for _, path in self._created]
