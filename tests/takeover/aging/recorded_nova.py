"""The recorded Nova with the fakes of Neutron and Cinder, as the oddities and the remedies use them."""

from contextlib import contextmanager
from functools import partial

from tests.takeover import offline, recorded
from tests.takeover.aging.old_cloud import OldCloud, open_databases
from tests.takeover.aging.seed_run import run_in_process


class FakeNeighbours:
    """Changes the dictionaries of a RecordedNeighbours."""

    def __init__(self, neighbours):
        self._ports, self._volumes = neighbours.ports, neighbours.volumes

    def delete_port(self, port):
        del self._ports[port]

    def update_port(self, port, **values):
        names = {"host": "binding:host_id", "vif_type": "binding:vif_type", "profile": "binding:profile"}
        self._ports[port] |= {names.get(name, name): value for name, value in values.items()}

    def free_volume(self, volume):
        self._volumes[volume] |= {"status": "available", "attachments": []}

    def delete_volume(self, volume):
        del self._volumes[volume]

    def set_volume_status(self, volume, status):
        self._volumes[volume]["status"] = status

    def add_attachment(self, volume, attachment, server):
        row = {"attachment_id": attachment, "server_id": server, "host_name": None, "status": "reserved"}
        self._volumes[volume]["attachments"].append(row)


class RecordedApi:
    """Changes the rows as the requests of the remedies do, because no Nova runs."""

    def __init__(self, cloud):
        self._cloud = cloud

    def reset_state(self, server, state):
        server.set(vm_state=state, task_state=None)

    def unrescue(self, server):
        server.set(vm_state="active")

    def confirm_resize(self, server):
        finished = server.select("migrations", status="finished")
        assert finished, "Nova refuses the confirmation, because no migration has finished"
        server.cell.update("migrations", {"id": finished[0]["id"]}, status="confirmed")
        server.update("instance_extra", migration_context=None)
        server.set(vm_state="active")

    def delete(self, uuid):
        self._cloud.api.delete("build_requests", instance_uuid=uuid)
        for cell in self._cloud.cells:
            cell.update("instances", {"uuid": uuid}, vm_state="deleted", task_state=None)
            cell.soft_delete("instances", uuid=uuid)

    def bind_port(self, port, host):
        self._cloud.neighbours.update_port(port, host=host, vif_type="ovs")

    def change_power(self, server, action):
        server.set(vm_state={"stop": "stopped", "pause": "paused", "suspend": "suspended"}.get(action, "active"))

    def set_image_property(self, server, name, value):
        state = server.select("instances")[0]["vm_state"]
        assert state in ("stopped", "shelved", "shelved_offloaded"), f"nova-manage refuses a server that is {state}"
        server.set_system_metadata(**{f"image_{name}": value})


@contextmanager
def open_cloud(nova, random):
    """Yield the OldCloud of an `offline.Nova`."""
    with open_databases(nova.url_of, recorded.DATABASES) as databases:
        yield OldCloud(databases, FakeNeighbours(nova.neighbours), random)


def run_offline(nova, *words):
    """Run a command with the fakes of Neutron and Cinder. Return its exit code and its report."""
    return run_in_process(partial(offline._run_offline, neighbours=nova.neighbours), *words)
