"""A new project with its users in one of the clouds, and requests as those users."""

import hashlib
import hmac
import json
import uuid

from kilonova.core import clock
from tests.differential.cases import Request
from tests.differential.clouds import METADATA_SECRET
from tests.support.api_client import Response

USER_PASSWORD = "differential"
TIMEOUT_S = 90


class Project:
    """A project with the users `member` and `admin`, and another one with the user `other`.

    ids: the id of each user and project, and `run`, the suffix of their names.
    """

    def __init__(self, cloud):
        self.cloud, self.tokens = cloud, {}
        self.ids = {"run": uuid.uuid4().hex[:12]}
        self._log_in("admin", "admin", "admin", cloud.admin_password)
        roles = {role["name"]: role["id"] for role in self.get("/roles", service="identity")["roles"]}
        for project in ("project", "other project"):
            self.ids[project] = self._create("project", project)
        for user, project, role in (
            ("member", "project", "member"),
            ("other", "other project", "member"),
            ("admin", "project", "admin"),
        ):
            self.ids[user] = self._create("user", user, password=USER_PASSWORD)
            grant = f"/projects/{self.ids[project]}/users/{self.ids[user]}/roles/{roles[role]}"
            self.ok("PUT", grant, user="admin", service="identity")
            self._log_in(user, self._get_name(user), self._get_name(project), USER_PASSWORD)

    def _get_name(self, name):
        return f"{name.replace(' ', '-')}-{self.ids['run']}"

    def _create(self, kind, name, **fields):
        body = {kind: {"name": self._get_name(name), "domain_id": "default"} | fields}
        return self.ok("POST", f"/{kind}s", body, user="admin", service="identity")[kind]["id"]

    def _log_in(self, user, name, project, password):
        domain = {"domain": {"id": "default"}}
        identity = {"methods": ["password"], "password": {"user": {"name": name, "password": password} | domain}}
        body = {"auth": {"identity": identity, "scope": {"project": {"name": project} | domain}}}
        response = self.send(Request("POST", "/auth/tokens", body, user=None, service="identity"))
        self.tokens[user] = response.headers["x-subject-token"]

    def send(self, request):
        """Send a request without placeholders, and return its Response."""
        headers = {"Accept": "application/json"}
        if request.user and request.service != "metadata":
            headers["X-Auth-Token"] = self.tokens[request.user]
        if request.service == "compute" and request.version:
            headers["OpenStack-API-Version"] = f"compute {request.version}"
        elif request.service == "volume":
            headers["OpenStack-API-Version"] = "volume 3.44"
        body = request.body
        if body is not None:
            headers["Content-Type"] = "application/json"
            body = body if isinstance(body, bytes) else json.dumps(body).encode()
        headers |= request.headers
        if "X-Instance-ID" in headers:
            signature = hmac.new(METADATA_SECRET.encode(), headers["X-Instance-ID"].encode(), hashlib.sha256)
            headers.setdefault("X-Instance-ID-Signature", signature.hexdigest())
        url = self.cloud.endpoints[request.service] + request.path
        return Response(*self.cloud.send(request.method, url, headers, body))

    def ok(self, method, path, body=None, **options):
        """Send a request that must succeed, and return the body of its response."""
        response = self.send(Request(method, path, body, **options))
        assert response.status < 300, (method, path, body, response.status, response.body)
        return response.body

    def get(self, path, user="admin", **options):
        return self.ok("GET", path, user=user, **options)

    def wait(self, read, is_done, timeout_s=TIMEOUT_S):
        """Call `read` until its result is done, and return the result. After the timeout, return the last one."""
        deadline = clock.monotonic() + timeout_s
        while not is_done(result := read()) and clock.monotonic() < deadline:
            clock.sleep(self.cloud.poll_s)
        return result
