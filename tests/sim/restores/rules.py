"""The rules that hold after every effect on a hypervisor or service. They do not read Kilonova's records of servers.

1. A server's newest data survives, unless a request means to erase it, or its host is lost for good.
2. No server runs twice, and no volume has two guests.
3. A running guest keeps its power, ports and volumes, unless a request or a failure of its host explains the change.
"""

from collections import defaultdict

from kilonova.core import states
from tests.sim.restores import services
from tests.sim.restores.hypervisors import ON, get_marker, has_local_root, list_volumes
from tests.sim.restores.intents import DEVICES, DISK, NEW_PORTS, NEWER_DISK, POWER, SWITCHOVER

_BOOT_S = 1.0
"""A guest that has run for so long on a host has written to its disks."""


class Rules:
    """The data that guests have written, and what running guests had at the last check.

    newest: the marker of each server's latest write. It is absent from a request to erase it until the next write.
    """

    def __init__(self, cloud, story, intents):
        self._cloud, self._story, self._intents = cloud, story, intents
        self.newest, self._local, self._writers = {}, set(), {}
        self._running_since, self._has_run, self._possessions, self._seen = {}, set(), {}, {}
        self._guests, self._volumes, self._places = [], {}, {}

    def check(self, cause):
        """Check all rules. cause: what has just happened."""
        self._guests = self._cloud.driver.list_all_guests()
        self._note_power(cause)
        self.let_guests_write()
        self._check_single_guests(cause)
        self._check_root_disks(cause)
        self._check_volumes(cause)
        self._check_possessions(cause)

    def accept_losses(self):
        """Take what a restore or the failure of a host has just changed as given."""
        cloud = self._cloud
        self._guests, self._volumes = cloud.driver.list_all_guests(), services.list_volumes(cloud)
        self._note_power("")
        self._writers = {volume: server for volume, server in self._writers.items() if volume in self._volumes}
        self._possessions = self._list_possessions()
        places = self._find_places()
        for server in list(self.newest):
            is_reverted = cloud.lost and self._intents.find(server, NEWER_DISK)
            if is_reverted or self._places.get(server, set()) - places[server]:  # Kilonova may rely on that copy
                del self.newest[server]

    def list_holders(self, server):
        """Return the hosts and images that have a server's newest data."""
        return self._find_places()[server]

    def _note_power(self, cause):
        now, seen = self._cloud.runner.seconds, {(one.spec.uuid, one.host): one for one in self._guests}
        running = [key for key, guest in seen.items() if guest.power_state == states.RUNNING]
        self._running_since = {key: self._running_since.get(key, now) for key in running}
        self._has_run = {key for key in self._has_run if key in seen and seen[key].power_state in ON}.union(running)
        described = {key: _describe(guest) for key, guest in seen.items()}
        for server, host in sorted(described.keys() | self._seen.keys()):
            if cause and (text := described.get((server, host))) != self._seen.get((server, host)):
                self._story.tell(f"      {server} on {host}: {text or 'removed'} ({cause})")
        self._seen = described

    # -- rule 1

    def let_guests_write(self):
        """Let each guest write that has been running since the last check, and for long enough."""
        driver, now = self._cloud.driver, self._cloud.runner.seconds
        self._intents.expire()
        for (server, host), since in self._running_since.items():
            if now - since < _BOOT_S or (guest := driver._store.get(host, server)) is None:
                continue
            is_local = has_local_root(guest.spec)
            is_stale = self.newest.get(server, get_marker(guest)) != get_marker(guest)
            if is_stale and is_local and not self._intents.explain(server, DISK, NEWER_DISK):
                holders = _join(self.list_holders(server))
                self._story.fail(1, f"{server} writes to an older or empty disk on {host}; its data is on {holders}")
            self.newest[server] = driver.write(guest)
            self._local |= {server} if is_local else set()
            self._writers |= dict.fromkeys(list_volumes(guest.spec) & self._volumes.keys(), server)

    def _find_places(self):
        driver, places = self._cloud.driver, defaultdict(set)
        owners = {marker: server for server, marker in self.newest.items()}
        for host, _, marker in driver.list_disks():
            places[owners.get(marker)].add(host)
        if snapshots := {image: owners[marker] for image, marker in driver.shared.images.items() if marker in owners}:
            for image in services.list_images(self._cloud) & snapshots.keys():
                places[snapshots[image]].add(f"image {image}")
        return places

    def _check_root_disks(self, cause):
        places, intents = self._find_places(), self._intents
        for server in list(self.newest):
            if places[server]:
                names = {intent.name for intent in intents.find(server, DISK)}
                is_running = any(key[0] == server for key in self._running_since)
                if not is_running and names & {"evacuate", "create"} and intents.explain(server, DISK):
                    del self.newest[server]  # a disk that they give up is deleted when its host returns
                continue
            has_older = any(owner == server for _, owner, _ in self._cloud.driver.list_disks())
            if server in self._local and not intents.explain(server, DISK, *[NEWER_DISK] * has_older):
                last = _join(self._places.get(server, ()))
                self._story.fail(1, f"the newest data of {server}, last on {last}, is destroyed by: {cause}")
            del self.newest[server]
        self._places = places

    def _check_volumes(self, cause):
        self._volumes = services.list_volumes(self._cloud)
        for volume in sorted(self._writers.keys() - self._volumes.keys()):
            server = self._writers.pop(volume)
            is_meant = any(intent.name in ("create", "delete") for intent in self._intents.find(server, DISK))
            if volume in self._cloud.own_volumes or not is_meant:
                self._story.fail(1, f"volume {volume} with data of {server} is deleted by: {cause}")

    # -- rule 2

    def _check_single_guests(self, cause):
        hosts, users = defaultdict(list), defaultdict(list)
        for guest in self._guests:
            if (guest.spec.uuid, guest.host) in self._has_run:
                hosts[guest.spec.uuid].append(guest.host)
                for volume in list_volumes(guest.spec):
                    users[volume].append(f"{guest.spec.uuid} on {guest.host}")
        for server in (server for server in hosts if len(hosts[server]) > 1):
            self._story.fail(2, f"{server} runs on {_join(hosts[server])} after: {cause}")
        for volume in (volume for volume in users if len(users[volume]) > 1):
            self._story.fail(2, f"volume {volume} has the guests {_join(users[volume])} after: {cause}")

    # -- rule 3

    def _list_possessions(self):
        """Return the host of each running guest, and what it has, as (description, device, whether it is per host)."""
        ports, attachments, found = services.list_ports(self._cloud), services.list_attachments(self._cloud), {}
        for guest in (guest for guest in self._guests if guest.power_state == states.RUNNING):
            server, host, has = guest.spec.uuid, guest.host, set()
            for port in (vif.id for vif in guest.spec.vifs):
                has.add(("the interface of port", port, False))
                has |= {("port", port, False)} if port in ports else set()
                has |= {("the binding of port", port, True)} if ports.get(port) == (server, host) else set()
            for volume in list_volumes(guest.spec):
                has.add(("the disk of volume", volume, False))
                has |= {("the attachment of volume", volume, True)} if (volume, server, host) in attachments else set()
            found[server] = host, has
        return found

    def _check_possessions(self, cause):
        before, self._possessions = self._possessions, self._list_possessions()
        for server, (host, had) in before.items():
            if server not in self._possessions:
                if not self._intents.explain(server, POWER):
                    self._story.fail(3, f"{server} on {host} loses its power by: {cause}")
                continue
            new_host, has = self._possessions[server]
            for what, device, is_per_host in sorted(had - has):
                if not (is_per_host and new_host != host) and not self._is_explained(server, what, device):
                    self._story.fail(3, f"{server}, running on {host}, loses {what} {device} by: {cause}")

    def _is_explained(self, server, what, device):
        intents = self._intents
        if intents.explain(server, DEVICES, device):
            return True
        if "port" in what and any(device not in intent.ports for intent in intents.find(server, NEW_PORTS)):
            return True
        if what != "the binding of port" or not intents.find(server, SWITCHOVER):
            return False
        _, bound_to = services.list_ports(self._cloud).get(device, ("", ""))
        return any((one.spec.uuid, one.host, one.boots) == (server, bound_to, 0) for one in self._guests)


def _describe(guest):
    spec, power = guest.spec, states.POWER_NAMES[guest.power_state].lower()
    return f"{power}, {spec.memory_mb} MiB, {len(spec.vifs)} ports, {len(list_volumes(spec))} volumes"


def _join(places):
    return " and ".join(sorted(places)) or "no host"
