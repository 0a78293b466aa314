"""The users of a run: which requests they send, and what each of them means to take from a guest."""

import random
from functools import partial

from kilonova.compute.servers import resize
from kilonova.compute.servers.actions import ROWS
from kilonova.core.errors import KilonovaError, Unavailable
from tests.sim.restores import services
from tests.sim.restores.intents import DEVICES, DISK, NEW_PORTS, NEWER_DISK, POWER, SWITCHOVER, Intent
from tests.sim.scenario import ApiDown
from tests.workflows import move_requests, scenarios
from tests.workflows.invariants import get_live_servers
from tests.workflows.live_migration_scenarios import migrate_live

_MOST_SERVERS = 4
_NANO, _MICRO, _NANO_MB = "42", "84", 192


def _act(action):
    return partial(scenarios.request_action, action=action)


def _resize(cloud, server, flavor):
    scenarios.call_use_case(cloud, server, resize.resize, flavor, None)


REQUESTS = {
    "os-stop": (3, _act("os-stop"), {POWER}),
    "os-start": (12, _act("os-start"), set()),
    "pause": (1, _act("pause"), {POWER}),
    "unpause": (12, _act("unpause"), set()),
    "suspend": (1, _act("suspend"), {POWER}),
    "resume": (12, _act("resume"), set()),
    "reboot-soft": (1, _act("reboot-soft"), {POWER}),
    "reboot-hard": (3, _act("reboot-hard"), {POWER}),
    "rescue": (1, scenarios.rescue, {POWER}),
    "unrescue": (12, _act("unrescue"), {POWER}),
    "rebuild": (2, scenarios.rebuild, {POWER, DISK}),
    "resize": (4, _resize, {POWER}),
    "resize on its host": (1, move_requests.resize_on_its_host, {POWER}),
    "migrate": (3, move_requests.migrate, {POWER}),
    "confirmResize": (12, move_requests.confirm, set()),
    "revertResize": (12, move_requests.revert, {POWER, NEWER_DISK}),
    "live": (8, migrate_live, {SWITCHOVER}),
    "shelve": (3, move_requests.shelve, {POWER}),
    "shelveOffload": (8, move_requests.offload, set()),
    "unshelve": (16, move_requests.unshelve, set()),
    "attach-volume": (4, scenarios.attach, set()),
    "detach-volume": (3, scenarios.detach, set()),
    "attach-interface": (2, scenarios.attach_interface, {NEW_PORTS}),
    "detach-interface": (1, scenarios.detach_interface, set()),
    "delete": (2, scenarios.remove, {POWER, DEVICES, DISK}),
}
"""The weight of each request, its function, and what it may take besides the device that it names."""
_ACTIONS = {"resize on its host": "resize", "live": "os-migrateLive"}


class Users:
    """The members of one project. latest: the server of their latest request."""

    def __init__(self, cloud, story, intents, seed):
        self._cloud, self._story, self._intents = cloud, story, intents
        self._chance, self._servers, self.latest = random.Random(f"users {seed}"), [], None

    def send(self, name, server, function, takes, who="user"):
        """Send a request to the API, and return the error of its response, if any."""
        cloud, error = self._cloud, None
        if not cloud.is_running("api"):
            return ApiDown()
        guests = [guest for guest in cloud.driver.list_all_guests() if guest.spec.uuid == server]
        ports = frozenset(vif.id for guest in guests for vif in guest.spec.vifs)
        self._intents.add(intent := Intent(name, server, frozenset(takes), ports))
        self._story.tell(f"{who}: {name} {server}".rstrip())
        try:
            with cloud.runner.inside(cloud.processes["api"], ApiDown):
                function()
        except KilonovaError as raised:
            error = raised
            self._story.tell(f"   {type(error).__name__}: {error.text[:200]}")
        self._intents.answer(intent, is_refused=error is not None and not isinstance(error, Unavailable))
        return error

    def send_any(self, preferred):
        """Send a request, mostly for the same server as before, and mostly one that its record allows.

        preferred: the names to choose from, if the record allows any.
        """
        chance, records = self._chance, {uuid: one for uuid, (_, one) in get_live_servers(self._cloud).items()}
        known = [uuid for uuid in self._servers if uuid in records]
        is_new = "create" in preferred or chance.random() < 0.15
        if not known or (is_new and len(self._servers) < _MOST_SERVERS):
            return self.create()
        self.latest = self.latest if self.latest in known and chance.random() < 0.75 else chance.choice(known)
        server = records[self.latest]
        names = [name for name in REQUESTS if _suits(name, server) or chance.random() < 0.03]
        names = [name for name in names if name in preferred] or names
        (name,) = chance.choices(names, [REQUESTS[name][0] for name in names])
        _, function, takes = REQUESTS[name]
        arguments = self._choose_arguments(name, server)
        ports = [vif["id"] for vif in server.network_info[-1:] if name == "detach-interface"]
        request = partial(function, self._cloud, server.uuid, *arguments)
        return self.send(name, server.uuid, request, {*takes, *arguments, *ports})

    def _choose_arguments(self, name, server):
        if name == "resize":
            return [_MICRO if server.memory_mb == _NANO_MB else _NANO]
        if name == "attach-volume":
            return [self._choose_volume()]
        if name == "detach-volume":
            return [self._chance.choice([one["id"] for one in server.attachments] or sorted(self._cloud.own_volumes))]
        return []

    def _choose_volume(self):
        free = [volume for volume, status in services.list_volumes(self._cloud).items() if status == "available"]
        return self._chance.choice(sorted(free or self._cloud.own_volumes))

    def create(self):
        kind = self._chance.choice(("local disk", "local disk", "new volume", "existing volume", "root volume"))
        self.send("create", "", partial(self._boot, kind), (), who=f"user, with {kind}")

    def _boot(self, kind):
        cloud, values = self._cloud, {}
        if kind == "new volume":
            values["devices"] = scenarios.from_volume()
        elif kind == "existing volume":
            values["devices"] = scenarios.from_volume(False, flagged=False, volume_id=self._choose_volume())
        elif kind == "root volume":
            image = cloud.images.list_images(visibility="public")[0]["id"]
            root = scenarios.from_volume()[0] | {"source_type": "image", "uuid": image, "boot_index": 0}
            values = {"devices": [root], "image_ref": ""}
        (self.latest,) = scenarios.boot(cloud, **values)
        self._servers.append(self.latest)
        self._story.add_server(self.latest)
        # A build that fails removes what it has made.
        self._intents.add(Intent("create", self.latest, frozenset((POWER, DEVICES, DISK)), is_answered=True))


def _suits(name, server):
    if name == "detach-volume" and not server.attachments:
        return False
    return name == "delete" or server.vm_state in ROWS[_ACTIONS.get(name, name)].vm_states
