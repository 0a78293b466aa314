"""Cases that no single operation gives: actions in every state, sequences of actions, and whole workflows."""

import random

from kilonova.api.compute import removed_operations, volumes_boot
from tests.differential.cases import UNKNOWN, Case, Request
from tests.differential.resources import FIXED_IP, NETWORKS, PUBLIC_KEY, SERVER

STATES = (
    "active", "stopped", "paused", "suspended", "rescued", "resized", "offloaded", "failed", "locked", "unscheduled",
    "deleted", "volume backed",
)  # fmt: skip
"""The states that last. `resources.py` has a server in each."""
_WITHOUT_ARGUMENTS = (
    "os-start", "os-stop", "pause", "unpause", "suspend", "resume", "rescue", "unrescue", "shelve", "shelveOffload",
    "unshelve", "migrate", "confirmResize", "revertResize", "lock", "unlock", "trigger_crash_dump", "restore",
    "injectNetworkInfo", "forceDelete",
)  # fmt: skip
ACTIONS = {name: {name: None} for name in _WITHOUT_ARGUMENTS} | {
    "soft reboot": {"reboot": {"type": "SOFT"}},
    "hard reboot": {"reboot": {"type": "HARD"}},
    "rebuild": {"rebuild": {"imageRef": "<image>"}},
    "resize": {"resize": {"flavorRef": "1"}},
    "os-migrateLive": {"os-migrateLive": {"host": None, "block_migration": "auto"}},
    "evacuate": {"evacuate": {}},
    "createImage": {"createImage": {"name": "Copy"}},
    "createBackup": {"createBackup": {"name": "Copy", "backup_type": "daily", "rotation": 1}},
    "changePassword": {"changePassword": {"adminPass": "Secret"}},
    "os-resetState": {"os-resetState": {"state": "active"}},
    "os-getConsoleOutput": {"os-getConsoleOutput": {}},
    "addSecurityGroup": {"addSecurityGroup": {"name": "default"}},
}
_FOR_ADMIN = ("migrate", "os-migrateLive", "evacuate", "os-resetState", "shelveOffload", "injectNetworkInfo")
_OTHER_REQUESTS = {
    "update": ("PUT", "", {"server": {"name": "Other"}}, ()),
    "set metadata": ("POST", "/metadata", {"metadata": {"Key": "Value"}}, ()),
    "set tags": ("PUT", "/tags", {"tags": ["Blue"]}, ()),
    "open a console": ("POST", "/remote-consoles", {"remote_console": {"protocol": "vnc", "type": "novnc"}}, ()),
    "attach a volume": ("POST", "/os-volume_attachments", {"volumeAttachment": {"volumeId": "<volume>"}}, ("volumes",)),
    "attach a port": ("POST", "/os-interface", {"interfaceAttachment": {"net_id": "<network>"}}, ("ports",)),
    "delete": ("DELETE", "", None, ()),
}
_VIEWS = (
    "",
    "/os-instance-actions",
    "/diagnostics",
    "/topology",
    "/ips",
    "/os-interface",
    "/os-volume_attachments",
    "/tags",
)
_IN_GROUP = {"os:scheduler_hints": {"group": "<server group>"}}
_MAKE_IMAGES = {"createImage": ("images", "snapshots"), "createBackup": ("images",), "shelve": ("images",)}


def _act(server, name):
    return Request(
        "POST", f"/servers/<{server}>/action", ACTIONS[name], user="admin" if name in _FOR_ADMIN else "member"
    )


def build_state_cases(states):
    """Yield every action, and the other requests to a server, in each of the given states."""
    for state in states:
        server, tolerated = f"{state} server", frozenset(("volume",))
        views = tuple(Request("GET", f"/servers/<{server}>{view}", user="admin") for view in _VIEWS)
        yield Case(f"{state}: views", views, tolerated=tolerated)
        for name in ACTIONS:
            changes = ("servers", *_MAKE_IMAGES.get(name, ()))
            yield Case(f"{state}: {name}", (_act(server, name),), tolerated=tolerated, changes=changes)
        for name, (method, path, body, kinds) in _OTHER_REQUESTS.items():
            request = Request(method, f"/servers/<{server}>{path}", body)
            yield Case(f"{state}: {name}", (request,), tolerated=tolerated, changes=("servers", *kinds))


_FOLLOWERS = {
    "os-stop": ("os-start", "hard reboot"), "pause": ("unpause", "hard reboot"), "suspend": ("resume",),
    "rescue": ("unrescue",), "shelve": ("unshelve",), "lock": ("unlock",), "resize": ("confirmResize", "revertResize"),
    "migrate": ("confirmResize", "revertResize"), "rebuild": (), "soft reboot": (), "os-migrateLive": (),
}  # fmt: skip
"""Actions of an active server, and those that make it active again."""


def build_sequences(seeds=range(12), length=12):
    """Yield random sequences of actions. So that most are accepted, an action is usually followed by its opposite."""
    for seed in seeds:
        choose, names = random.Random(seed), []
        while len(names) < length:
            names.append(choose.choice(list(_FOLLOWERS)))
            followers = _FOLLOWERS[names[-1]]
            if choose.random() < 0.4:
                names.append(choose.choice([name for name in _FOLLOWERS if name != "lock"]))
            names += choose.sample(followers, min(1, len(followers)))
        server, given = (("server", ()), ("networked server", ("attached volume",)), ("volume backed server", ()))[
            seed % 3
        ]
        history = (f"/servers/<{server}>/os-instance-actions", f"/os-migrations?instance_uuid=<{server}>")
        requests = (*(_act(server, name) for name in names), *(Request("GET", path, user="admin") for path in history))
        yield Case(f"sequence {seed}", requests, given, changes=("servers", "volumes", "ports", "images"))


def _build_evacuations():
    def force_down(down):
        return Request("PUT", "/os-services/<first service>", {"forced_down": down}, user="admin")

    for state, version, body in (
        ("active", "2.13", {"onSharedStorage": False, "adminPass": ""}),
        ("active", "2.94", {}),
        ("active", "2.95", {"host": "sim-0003"}),
        ("active", "2.95", {"host": "sim-0001"}),
        ("active", "2.95", {"host": "nowhere"}),
        ("stopped", "2.67", {"host": "sim-0003", "force": True}),
    ):
        server = f"/servers/<{state} server>"
        evacuate = Request("POST", f"{server}/action", {"evacuate": body}, version, "admin")
        # Nova refuses to end the forced state until the host's process has restarted, or the server is deleted.
        requests = (force_down(True), evacuate, Request("DELETE", server), force_down(False))
        yield Case(f"evacuate from a host that is down @{version}", requests, changes=("servers",))


def _build_quota_cases():
    """Yield each quota at its limit, as that of the project and of one user. The administrator is a second user."""
    two, files = {"One": "1", "Two": "2"}, [{"path": f"/{name}", "contents": "SGk="} for name in "ab"]
    create = Request("POST", "/servers", {"server": SERVER})
    rebuild = Request("POST", "/servers/<server>/action", version="2.56")
    group = Request("POST", "/os-server-groups", {"server_group": {"name": "Near", "policy": "affinity"}})
    keys = [{"keypair": {"name": name, "public_key": PUBLIC_KEY, "user_id": "<member>"}} for name in "ab"]
    for quota, kind, requests in (
        ("instances", "servers", [create] * 2),
        ("key_pairs", "keypairs", [Request("POST", "/os-keypairs", key) for key in keys]),
        ("server_groups", "server groups", [group] * 2),
        ("server_group_members", "servers", [create.but(body=create.body | _IN_GROUP)] * 2),
        ("metadata_items", "servers", [Request("PUT", "/servers/<server>/metadata", {"metadata": two})]),
        ("metadata_items", "servers", [create.but(body={"server": SERVER | {"metadata": two}})]),
        ("metadata_items", "servers", [rebuild.but(body={"rebuild": {"imageRef": "<image>", "metadata": two}})]),
        ("injected_files", "servers", [create.but(body={"server": SERVER | {"personality": files}}, version="2.56")]),
        ("injected_files", "servers", [rebuild.but(body={"rebuild": {"imageRef": "<image>", "personality": files}})]),
    ):
        for query in ("", "?user_id=<member>"):
            limit = Request("PUT", f"/os-quota-sets/<project>{query}", {"quota_set": {quota: 1}}, "2.56", "admin")
            reset = Request("DELETE", "/os-quota-sets/<project>", user="admin")
            sent = (limit, *requests, requests[-1].but(user="admin"), reset)
            yield Case(f"the quota {quota}{query}", sent, changes=(kind,))


def build_workflows():
    """Yield cases of several requests, and of requests that need unusual resources."""

    def create(user="member", hints=None, **fields):
        return Request("POST", "/servers", {"server": SERVER | fields} | (hints or {}), user=user)

    def resize(server, flavor):
        return Request("POST", f"/servers/<{server}>/action", {"resize": {"flavorRef": flavor}})

    def limit(**limits):
        return Request("PUT", "/os-quota-sets/<project>", {"quota_set": limits}, user="admin")

    unlimit = Request("DELETE", "/os-quota-sets/<project>", user="admin")
    in_group = create(hints=_IN_GROUP)
    root = {"uuid": "<bootable volume>", "source_type": "volume", "destination_type": "volume", "boot_index": 0}
    key = Request("POST", "/os-keypairs", {"keypair": {"name": "Line", "public_key": f"{PUBLIC_KEY}\n"}})
    floating = [
        Request("POST", "/servers/<networked server>/action", {verb: {"address": "<floating address>"}}, "2.43")
        for verb in ("addFloatingIp", "removeFloatingIp", "removeFloatingIp")
    ]
    for label, requests, *kinds in (
        ("an anti-affinity group fills the hosts", [in_group] * 4, "server groups"),
        ("several servers", [create(min_count=2, max_count=3), create(min_count=3, max_count=2)]),
        ("a forced host", [create(user, availability_zone="nova:sim-0003") for user in ("member", "admin")]),
        ("an automatic network", [create(networks="auto")], "ports"),
        ("an external network", [create(networks=[{"uuid": "<public network>"}])], "ports"),
        ("a fixed IP on a shared network", [create(networks=[{"uuid": "<network>", "fixed_ip": FIXED_IP}])], "ports"),
        ("two networks", [create(networks=NETWORKS * 2)], "ports"),
        ("an existing root volume", [create(imageRef="", block_device_mapping_v2=[root])] * 2, "volumes"),
        ("a private flavor", [create(user, flavorRef="<flavor>") for user in ("member", "admin")]),
        ("an image of the project", [create(imageRef="<own image>")]),
        ("the quota of servers", [limit(instances=1), create(min_count=2), create(max_count=2), create(), unlimit]),
        ("the quota of memory", [limit(ram=200), resize("server", "84"), create(), unlimit]),
        ("a resize to the same flavor", [resize("server", "42")]),
        ("a resize that no host has room for", [resize("server", "<huge flavor>")]),
        ("a resize to a smaller disk", [resize("large server", "42")]),
        ("a key file with its line break", [key, Request("GET", "/os-keypairs/Line"), key], "keypairs"),
        ("a floating IP", floating, "floating ips"),
    ):
        yield Case(label, tuple(requests), changes=("servers", *kinds))
    yield from _build_evacuations()
    yield from _build_quota_cases()


def build_alias_and_removed_cases():
    """Yield a request to each operation under /os-volumes_boot, and to each removed one."""
    for op in volumes_boot.OPS:
        path = op.path.replace("{id}", "<server>")
        body = {op.action: None} if op.action else {"server": SERVER} if op.method == "POST" else None
        body = next((body for body in ACTIONS.values() if op.action in body), body)
        body = {"server": {"name": "Other"}} if op.method == "PUT" else body
        for version in ("2.103", "2.102"):
            request = Request(op.method, path, body, version)
            yield Case(
                f"alias: {op.method} {op.path} {op.action}", (request,), ("server",), changes=("servers", "images")
            )
    for op in removed_operations.OPS:
        path = op.path.replace("/servers/{id}", "/servers/<server>").replace("{server_id}", "<server>")
        path = path.format(id=UNKNOWN, domain_id=UNKNOWN)
        body = {op.action: None} if op.action else {} if op.method in ("POST", "PUT") else None
        requests = tuple(Request(op.method, path, body, version, "admin") for version in ("2.1", "2.104"))
        yield Case(f"removed: {op.method} {op.path} {op.action}", requests, ("server",))
