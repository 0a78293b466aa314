"""Runs cases in one cloud, and collects the responses and the state after each request."""

import json
import uuid
from contextlib import suppress
from functools import partial

from tests.differential.cases import PLACEHOLDER, Request
from tests.differential.kinds import KINDS
from tests.differential.project import Project
from tests.differential.resources import DEFAULT_FLAVORS, RECIPES

HOST_RANKS = {"sim-0001": "1000", "sim-0002": "100"}
"""RAM weight multipliers, with which both schedulers prefer the hosts in the order of their names."""
UNCHANGED = (400, 401, 403, 404, 405, 406, 410, 415)
"""Statuses after which the state is not read, to save time. A change would show in the next case."""
UNRECORDED_ACTIONS = ("addFixedIp", "removeFixedIp")
"""They start neither an instance action nor a task, so only the server's addresses show their end."""
EVENT_TIMEOUT_S = 10


class Session:
    """Runs cases in a project of its own. Resources are created when a case needs them, and kept until one changes.

    names: the value of each resource that exists, by its name in `RECIPES`.
    """

    def __init__(self, cloud):
        self.project = Project(cloud)
        self.names, self._made, self._used_kinds = dict(self.project.ids), set(), set()
        self._given = ()
        self._remove_leftovers()
        self.ok("PUT", "/os-quota-sets/<project>", {"quota_set": {"gigabytes": -1}}, user="admin", service="volume")
        for name in (name for name, recipe in RECIPES.items() if not recipe.kinds):
            self[name]  # so that its id has this name in every case
        self._baseline = {name: set(kind.list(self.project)) for name, kind in KINDS.items()}

    def __getitem__(self, name):
        """Return the id of a resource, which is created if necessary."""
        if name not in self.names:
            recipe = RECIPES[name]
            self._used_kinds.update(recipe.kinds)
            self.names[name] = recipe.create(self)
            if recipe.kinds:
                self._made.add(name)
        return self.names[name]

    def run(self, case):
        """Return the results of a case, and the names of the ids in them."""
        is_reordered = "start" in case.given and case.given != self._given  # creation times count in such a case
        if is_reordered or not self._made <= self._include_parts({*case.needs, *case.tolerated}):
            self.clean()
        self._given = case.given
        self.names["new"] = f"n{uuid.uuid4().hex[:15]}"
        for name in case.needs:
            self[name]
        self._used_kinds.update(case.changes)
        return self._run_requests(case)

    def _run_requests(self, case):
        results, changed, failed = [], False, False
        for request in case.requests:
            response = self.send(request)
            results.append(_describe(response))
            if request.method != "GET" and response.status not in UNCHANGED:
                results[-1]["state"] = self._read_state(case, request, response)
                changed, failed = changed or response.status != 409, failed or response.status >= 500
            failed = failed or _may_leave_traces(case, request, response)
        names = dict(self.names)
        if failed or (changed and case.undo is None):
            self.clean()
        elif changed:
            for request in case.undo:
                assert self.send(request).status in (200, 202, 204, 404), request
        return {"names": names, "results": results}

    def send(self, request):
        """Send a request with the ids of the resources that it names."""
        body = request.body
        if body is not None and not isinstance(body, bytes):
            body = json.loads(self._fill(json.dumps(body)))
        headers = tuple((name, self._fill(value)) for name, value in request.headers)
        return self.project.send(request.but(path=self._fill(request.path), body=body, headers=headers))

    def ok(self, method, path, body=None, **options):
        """Send a request that must succeed, and return the body of its response."""
        response = self.send(Request(method, path, body, **options))
        assert response.status < 300, (method, path, body, response.status, response.body)
        return response.body

    def change_server(self, server, method, path, body=None, **options):
        """Send a request that must succeed to a path below a server, and wait until its work is done."""
        response = self.send(Request(method, f"/servers/{server}{path}", body, **options))
        assert response.status < 300, (method, path, body, response.status, response.body)
        self._wait_for_action(server, response)
        return response.body

    def clean(self):
        """Delete all that cases and recipes have created."""
        for name, kind in KINDS.items():
            if name in self._used_kinds:
                self._delete_all(kind, self._baseline[name])
        for name in self._made:
            del self.names[name]
        self._made, self._used_kinds = set(), set()

    def _include_parts(self, names):
        parts = {part for name in names if name in RECIPES for part in RECIPES[name].parts}
        return names | (self._include_parts(parts) if parts else set())

    def _fill(self, text):
        def replace(match):
            value = str(self[match[1].lower()])
            return value.upper() if match[1].isupper() else value

        return PLACEHOLDER.sub(replace, text)

    def _wait_for_action(self, server, response):
        """Wait for the server's action that a response has started, and return it. Many set no task state."""
        path = f"/servers/{server}/os-instance-actions/{response.headers['x-openstack-request-id']}"

        def read():
            found = self.project.send(Request("GET", path, user="admin"))
            return found.body["instanceAction"] if found.status == 200 else None

        def is_done(action):
            if action is None or action["action"] == "resetState":  # which has no events
                return True
            return action["events"] and all(event["finish_time"] for event in action["events"])

        timeout_s = EVENT_TIMEOUT_S if response.status < 300 else 0
        self.project.wait(read, is_done, timeout_s)
        KINDS["servers"].wait(self.project)
        return self.project.wait(read, is_done, timeout_s)

    def _read_state(self, case, request, response):
        state = {}
        if "servers" in case.changes and (server := self._find_server(request, response)):
            state["action"] = self._wait_for_action(server, response)
            if request.action in UNRECORDED_ACTIONS and response.status == 202:
                read = partial(self.project.get, f"/servers/{server}/ips")
                self.project.wait(read, lambda found: len(found["addresses"].get("private", ())) != 1, EVENT_TIMEOUT_S)
        unrelated = {self.names[name] for name in self._made - self._include_parts(set(case.needs))}
        for name in case.changes:
            kind, hidden = KINDS[name], self._baseline[name] | unrelated
            found = [resource for id, resource in kind.wait(self.project).items() if id not in hidden]
            state[name] = [{key: resource[key] for key in kind.fields or resource} for resource in found]
        if case.then and response.status < 300:
            state["then"] = [self._read_settled(request) for request in case.then]
        return state

    def _read_settled(self, request):
        """Return the body of a response in which no migration is running. In Nova, one ends after its server's task."""
        return self.project.wait(lambda: self.send(request).body, lambda body: "'running'" not in str(body))

    def _find_server(self, request, response):
        _, collection, *rest = self._fill(request.path).partition("?")[0].split("/")
        with suppress(LookupError, TypeError):
            if collection in ("servers", "os-volumes_boot"):
                return rest[0] if rest else response.body["server"]["id"]
        return None

    def _delete_all(self, kind, kept):
        def delete():
            found = {id: resource for id, resource in kind.wait(self.project).items() if id not in kept}
            for id, resource in found.items():
                kind.delete(self.project, id, resource)
            return found

        left = self.project.wait(delete, lambda found: not found)
        assert not left, left

    def _remove_leftovers(self):
        """Remove what an interrupted run has left outside its project, and rank the hosts."""
        project = self.project
        for server in project.get("/servers?all_tenants=1")["servers"]:
            KINDS["servers"].delete(project, server["id"], server)
        project.wait(lambda: project.get("/servers?all_tenants=1")["servers"], lambda found: not found)
        self._delete_all(KINDS["flavors"], DEFAULT_FLAVORS)
        self._delete_all(KINDS["aggregates"], ())
        for service in project.get("/os-services?binary=nova-compute")["services"]:
            self.ok("PUT", f"/os-services/{service['id']}", {"status": "enabled", "forced_down": False}, user="admin")
        for host, multiplier in HOST_RANKS.items():
            made = self.ok("POST", "/os-aggregates", {"aggregate": {"name": host}}, user="admin")["aggregate"]["id"]
            metadata = {"metadata": {"ram_weight_multiplier": multiplier, "build_failure_weight_multiplier": "0"}}
            for action in ({"add_host": {"host": host}}, {"set_metadata": metadata}):
                self.ok("POST", f"/os-aggregates/{made}/action", action, user="admin")


class NotificationSession(Session):
    """A session whose results are the status and the notifications of each request."""

    def _run_requests(self, case):
        take, results = self.project.cloud.take_notifications, []
        take()
        for request in case.requests:
            response = self.send(request)
            self._read_state(case, request, response)  # waits for the end of the work
            results.append({"status": response.status, "notifications": take()})
        names = dict(self.names)
        self.clean()
        return {"names": names, "results": results}


def _may_leave_traces(case, request, response):
    """Tell whether a request may have changed something although it was refused."""
    if request.method != "GET" and any(name.isupper() for name in PLACEHOLDER.findall(request.path)):
        return True  # Nova attaches a port, and returns 404
    is_late = response.status == 400 and "Invalid input for" not in str(response.body)
    return is_late and (request.action == "os-migrateLive" or "<volume>" in case.definition)  # a record, a reservation


def _describe(response):
    headers = {name.lower(): value for name, value in response.headers.items()}
    return {"status": response.status, "headers": headers, "body": response.body}
