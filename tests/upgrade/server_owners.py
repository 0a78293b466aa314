"""Users who take servers through their whole life during an upgrade, and tolerate no response but success and 503."""

import threading
import time
import traceback
from contextlib import contextmanager

from kilonova.clients.rest import TransportError
from tests.deploy.users_and_invariants import FLAVOR, LARGER
from tests.support.compute_client import ComputeClient
from tests.support.resources import VOLUME, act, create, image, network, root_volume, volume
from tests.support.waiting import wait_until

PATIENCE = 120
HOST = "OS-EXT-SRV-ATTR:host"
LIVE = {"host": None, "block_migration": "auto"}


class PatientClient(ComputeClient):
    """A client that repeats a request after 503. It keeps no connection open, as behind an HTTP load balancer."""

    def request(self, method, path, body=None, **more):
        end = time.monotonic() + PATIENCE
        while True:
            response = super().request(method, path, body, Connection="close", **more)
            if response.status != 503 or time.monotonic() > end:
                return response
            time.sleep(0.5)


def wait_for(client, server, status):
    """Wait until a server has a status and no task, and return it. Fails for ERROR."""

    def find():
        shown = client.get(f"/servers/{server}")["server"]
        assert shown["status"] != "ERROR", shown["fault"]
        return (shown["status"], shown["OS-EXT-STS:task_state"]) == (status, None) and shown

    return wait_until(find, PATIENCE, interval=0.3)


def move(client, server, action, body=None, status="ACTIVE"):
    """Request a move, check that the server has left its host, and return the new host."""
    source = client.get(f"/servers/{server}")["server"][HOST]
    act(client, server, action, body, status=200 if action == "evacuate" else 202)
    host = wait_for(client, server, status)[HOST]
    assert host != source, f"{action} has left {server} on {source}"
    return host


def end_resize(client, server, action):
    act(client, server, action, status=204 if action == "confirmResize" else 202)
    return wait_for(client, server, "ACTIVE")[HOST]


def remove(client, server):
    client.ok("DELETE", f"/servers/{server}", status=204)
    wait_until(lambda: client.status("GET", f"/servers/{server}") == 404, PATIENCE, interval=0.3)


class ServerOwners:
    """Threads that each create, change, move and delete one server after the other.

    operations: how many have completed. disks: their own volumes.
    """

    def __init__(self, users, count=4):
        self.operations, self._errors, self._stopping = 0, [], threading.Event()
        self.admin, self._demo = (
            PatientClient(one.transport, one.token, one.project, one.user, one.version)
            for one in (users.admin, users.demo)
        )
        self._image, self._network = image(users.demo), network(users.demo)
        self.disks = [volume(users.demo) for _ in range(count)]

    @contextmanager
    def working(self):
        """Work during the block. Afterwards, each user finishes and deletes its server."""
        threads = [threading.Thread(target=self._work, args=one) for one in enumerate(self.disks)]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            self._stopping.set()
            for thread in threads:
                thread.join()
        assert not self._errors, "\n".join(self._errors)

    def wait_for_operations(self, count):
        """Wait until so many more operations have completed. Fails as soon as one has failed."""
        goal = self.operations + count
        wait_until(lambda: self._errors or self.operations >= goal, 2 * PATIENCE)
        assert not self._errors, "\n".join(self._errors)

    def _work(self, number, disk):
        try:
            while not self._stopping.is_set():
                for _ in self._use_server(disk, from_volume=bool(number % 2)):
                    self.operations += 1
                number += 1
        except Exception:
            self._errors.append(traceback.format_exc())

    def _use_server(self, disk, *, from_volume):
        demo, admin = self._demo, self.admin
        root = {"block_device_mapping_v2": [root_volume(self._image)]}
        server = create(
            demo,
            flavorRef=FLAVOR["id"],
            networks=[{"uuid": self._network}],
            **(root if from_volume else {"imageRef": self._image}),
        )
        yield wait_for(demo, server, "ACTIVE")
        attachments = f"/servers/{server}/os-volume_attachments"
        demo.ok("POST", attachments, {"volumeAttachment": {"volumeId": disk}})
        yield wait_until(lambda: self._get_status(disk) == "in-use", PATIENCE, interval=0.3)
        yield move(admin, server, "os-migrateLive", LIVE)
        yield move(admin, server, "migrate", status="VERIFY_RESIZE")
        yield end_resize(admin, server, "confirmResize")
        yield move(admin, server, "resize", {"flavorRef": LARGER["id"]}, "VERIFY_RESIZE")
        yield end_resize(admin, server, "revertResize")
        yield act(demo, server, "os-getConsoleOutput", {}, status=200)
        for action, body, status in (("os-stop", None, "SHUTOFF"), ("reboot", {"type": "HARD"}, "ACTIVE")):
            act(demo, server, action, body)
            yield wait_for(demo, server, status)
        demo.ok("DELETE", f"{attachments}/{disk}", status=202)
        yield wait_until(lambda: self._get_status(disk) == "available", PATIENCE, interval=0.3)
        yield remove(demo, server)

    def _get_status(self, disk):
        try:
            return self._demo.get(f"/volumes/{disk}", service=VOLUME)["volume"]["status"]
        except TransportError:  # the embedded services have one process, and no load balancer
            return None
