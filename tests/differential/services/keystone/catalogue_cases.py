"""Regions, services, endpoints and limits. The services are disabled, which keeps them out of other tokens."""

from tests.differential.services.keystone.accounts import UNKNOWN, add_user, make, try_creates, try_updates, vary

_URLS = [
    *("", "text", "http://a/" + "x" * 217, "http://a/$(project_id)s", "http://a/%(user_id)s", "http://a/$(other)s"),
    *("http://a/%(project_id)", "http://a/b%20c", "http://a/100%%", "+a:b", None),
]


def _make_service(run, name="s"):
    return make(run, "service", name, type=run.unique("type"), enabled=False)


def _make_region(run, name, **fields):
    return run.admin.unrecorded.create("/regions", {"region": {"id": run.unique(name)} | fields})["id"]


def case_regions(run):
    admin, top = run.admin, _make_region(run, "top")
    fields = vary(description=[None, "text", "d" * 256, 1], parent_region_id=[top, "none", "", None], colour=["red"])
    for region in ({}, *fields, *vary(id=[top, "", None, "r" * 256, run.unique("a b").replace(" ", "."), 1])):
        admin.post("/regions", {"region": region})
    for name, region in (("put", {}), ("put", {}), ("same", {"id": run.unique("same")}), ("other", {"id": "x"})):
        run.delete_later(f"/regions/{run.unique(name)}")
        admin.put(f"/regions/{run.unique(name)}", {"region": region})
    low = _make_region(run, "low", parent_region_id=top)
    try_updates(admin, "region", top, vary(parent_region_id=[top, low]))
    try_updates(admin, "region", low, [{}, *fields, {"id": low}, {"id": "other"}, {"parent_region_id": top}])
    for query in (f"parent_region_id={top}", f"parent_region_id={top}&colour=red", "parent_region_id="):
        run.member.get(f"/regions?{query}")
    endpoint = {"service_id": _make_service(run), "interface": "admin", "url": "http://a", "region_id": low}
    endpoint = admin.create("/endpoints", {"endpoint": endpoint})["id"]
    for path in (f"/regions/{top}", f"/endpoints/{endpoint}", f"/regions/{top}", f"/regions/{low}"):
        admin.delete(path)


def case_services(run):
    kind = run.unique("type")
    fields = vary(
        name=["", None, "n" * 256, " "],
        type=["", None, "t" * 256],
        description=[None, "", "text"],
        enabled=[None, "false"],
        colour=["red"],
    )
    try_creates(run, "service", [{}, {"name": run.unique("n0")}, *fields], type=kind, enabled=False)
    run.admin.post("/services", {"service": {"name": "typeless"}})
    run.admin.post("/services", {"service": {"type": kind, "enabled": False}})
    service = _make_service(run)
    try_updates(run.admin, "service", service, [{}, *fields, {"id": service}, {"id": UNKNOWN}])
    for query in (f"name={run.unique('n0')}", f"name={run.unique('n0')}&enabled=true", "type=none"):
        run.admin.get(f"/services?{query}")
    run.admin.delete(f"/services/{UNKNOWN}")


def case_endpoints(run):
    service, region = _make_service(run), _make_region(run, "r")
    common = {"service_id": service, "interface": "public", "url": "http://a"}
    run.delete_later(f"/regions/{run.unique('new')}")
    fields = vary(
        url=_URLS,
        interface=["internal", "other", None],
        service_id=[UNKNOWN, None],
        region_id=[region, "none", "", None],
        region=[region, run.unique("new"), None],
        enabled=[False, "false", None],
        name=["text", None],
        description=["text", None, 1],
    )
    for endpoint in (common, {"url": "http://a"}, *(common | one for one in fields)):
        run.admin.post("/endpoints", {"endpoint": endpoint})
    for query in ("interface=internal", f"region_id={region}", "interface=other", "interface=internal&enabled=false"):
        run.admin.get(f"/endpoints?service_id={service}&{query}")
    endpoint = run.admin.create("/endpoints", {"endpoint": common})["id"]
    try_updates(run.admin, "endpoint", endpoint, [{}, *fields, {"id": UNKNOWN}])
    run.admin.delete(f"/services/{service}")
    run.admin.get(f"/endpoints/{endpoint}")
    run.admin.get(f"/regions/{run.unique('new')}")


def case_registered_limits(run):
    admin, service, region = run.admin, _make_service(run), _make_region(run, "r")
    common = {"service_id": service, "default_limit": 1}
    fields = vary(
        default_limit=[-1, -2, 2**31 - 1, 2**31, "1", None],
        resource_name=["", " ", "r" * 256, "r0"],
        service_id=[UNKNOWN, "text"],
        region_id=[region, "none", "", None],
        description=["text", "d" * 256, None],
        colour=["red"],
    )
    for number, one in enumerate([{}, *fields]):
        admin.post("/registered_limits", {"registered_limits": [common | {"resource_name": f"r{number}"} | one]})
    for limits in ([], [common], [common | {"resource_name": "twice"}] * 2):
        admin.post("/registered_limits", {"registered_limits": limits})
    for query in ("resource_name=twice", f"region_id={region}", "resource_name=r0&default_limit=7", "resource_name="):
        run.member.get(f"/registered_limits?service_id={service}&{query}")
    run.member.get("/registered_limits?service_id=text")
    limit = admin.create("/registered_limits", {"registered_limits": [common | {"resource_name": "own"}]})["id"]
    try_updates(admin, "registered_limit", limit, [{}, *fields, {"resource_name": "own"}])
    admin.delete(f"/regions/{region}")
    admin.delete(f"/services/{service}")
    run.member.get("/limits/model")


def case_limits(run):
    admin, service, domain = run.admin, _make_service(run), make(run, "domain", "d")
    project, key = make(run, "project", "p", domain_id=domain), {"service_id": service, "resource_name": "r"}
    registered = admin.create("/registered_limits", {"registered_limits": [key | {"default_limit": 1}]})["id"]
    common = key | {"resource_limit": 2}
    for owner in (
        *vary(project_id=[UNKNOWN, project, project, domain], domain_id=[UNKNOWN, domain, project]),
        *({}, {"project_id": run.other_project, "domain_id": None}, {"project_id": project, "domain_id": domain}),
    ):
        admin.post("/limits", {"limits": [common | owner]})
    common |= {"project_id": run.project}
    fields = vary(resource_limit=[-2, 2**31, "1"], resource_name=["other"], description=["d" * 256], colour=["red"])
    for one in (*fields, {"region_id": _make_region(run, "r")}, {"service_id": UNKNOWN}):
        admin.post("/limits", {"limits": [common | one]})
    limit = admin.create("/limits", {"limits": [common]})["id"]
    try_updates(admin, "limit", limit, [{}, *fields, {"resource_limit": -1, "description": "text"}])
    of_domain = add_user(run, "of-domain", "reader", {"domain": {"id": domain}})
    for client in (admin, run.member, run.other, run.service, of_domain):
        client.get(f"/limits?service_id={service}")
        client.get(f"/limits?project_id={project}")
        client.get(f"/limits/{limit}")
    try_updates(admin, "registered_limit", registered, [{"default_limit": 5}, {"resource_name": "new"}])
    for path in (f"/registered_limits/{registered}", f"/projects/{project}", f"/limits/{limit}", f"/limits/{limit}"):
        admin.delete(path)
    admin.get(f"/limits?service_id={service}")
