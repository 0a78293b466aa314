"""Nova's fake driver with the size of Kilonova's simulated hosts, power states, snapshots, and faults."""

import functools
import json
import os
from pathlib import Path

from nova import conf, exception, objects
from nova.compute import power_state, task_states
from nova.context import get_admin_context
from nova.image import glance
from nova.virt import fake, node


class _LastingGuests(dict):
    """Guests that outlast the process, as an empty file for each in a directory."""

    def __init__(self, directory, host):
        servers = {row.uuid: row for row in objects.InstanceList.get_by_host(get_admin_context(), host)}
        self._directory = directory
        for uuid in (path.name for path in directory.iterdir()):
            known = (servers[uuid].name, servers[uuid].power_state) if uuid in servers else (uuid, power_state.RUNNING)
            self[uuid] = fake.FakeInstance(*known, uuid)

    def __setitem__(self, uuid, guest):
        (self._directory / uuid).touch()
        super().__setitem__(uuid, guest)

    def __delitem__(self, uuid):
        super().__delitem__(uuid)
        (self._directory / uuid).unlink()


class Driver(fake.FakeDriver):
    vcpus = 32
    memory_mb = 196608
    local_gb = 4096
    capabilities = (
        fake.FakeDriver.capabilities
        | {f"supports_image_type_{name}": True for name in ("aki", "ami", "ari", "iso", "qcow2")}
        | {"supports_bfv_rescue": True}
    )

    def init_host(self, host):
        super().init_host(host)
        if (directory := Path(conf.CONF.state_path, "guests")).is_dir():
            self.instances = _LastingGuests(directory, host)

    def get_nodenames_by_uuid(self, refresh=False):
        return {node.get_local_node_uuid(): self._host}

    def get_available_resource(self, nodename):
        return super().get_available_resource(nodename) | {"uuid": node.get_local_node_uuid()}

    def snapshot(self, context, instance, image_id, update_task_state):
        """Upload an empty disk, so that the image becomes active."""
        self.get_info(instance)
        update_task_state(task_state=task_states.IMAGE_PENDING_UPLOAD)
        update_task_state(task_state=task_states.IMAGE_UPLOADING, expected_state=task_states.IMAGE_PENDING_UPLOAD)
        fields = {"disk_format": "qcow2", "container_format": "bare"}
        with open(os.environ["SNAPSHOT_FILE"], "rb") as data:
            glance.API().update(context, image_id, fields, data, purge_props=False)

    def get_console_output(self, context, instance):
        """Have as many lines as tempest expects, where it runs."""
        return super().get_console_output(context, instance) * (2 if isinstance(self.instances, _LastingGuests) else 1)

    def cache_image(self, context, image_id):
        return True

    # The power states are those that libvirt's guests have.

    def pause(self, instance):
        self._set_state(instance, power_state.PAUSED)

    def unpause(self, instance):
        self._set_state(instance, power_state.RUNNING)

    def suspend(self, context, instance):
        self._set_state(instance, power_state.SHUTDOWN)

    def resume(self, context, instance, *args, **kwargs):
        self._set_state(instance, power_state.RUNNING)

    def rescue(self, context, instance, *args, **kwargs):
        self._set_state(instance, power_state.RUNNING)

    def post_live_migration(self, context, instance, *args, **kwargs):
        """Forget the guest on the source, or it could never come back."""
        self.destroy(context, instance, None)

    def post_live_migration_at_destination(self, context, instance, *args, **kwargs):
        super().post_live_migration_at_destination(context, instance, *args, **kwargs)
        self._set_state(instance, instance.power_state)

    # The fake driver's list of interfaces follows neither deletions nor moves, and would refuse valid requests.

    def attach_interface(self, context, instance, image_meta, vif):
        pass

    def detach_interface(self, context, instance, vif):
        pass

    def _set_state(self, instance, state):
        self.get_info(instance)  # raises InstanceNotFound
        self.instances[instance.uuid].state = state


FAILING_METHODS = {
    "spawn": ("spawn",), "rebuild": ("spawn",), "destroy": ("destroy",), "power": ("power_off", "power_on"),
    "reboot": ("reboot",), "rescue": ("rescue",), "snapshot": ("snapshot",), "pack": ("migrate_disk_and_power_off",),
    "migrate": ("live_migration",), "disk": ("attach_volume",), "interface": ("attach_interface",),
}  # fmt: skip
"""The methods that fail while FAULT_FILE has a `driver-error` of Kilonova's lab API, by its `call`."""


def _with_faults(method):
    @functools.wraps(method)
    def call(*arguments, **options):
        file = Path(os.environ["FAULT_FILE"])
        fault = json.loads(file.read_text())["fault"] if file.exists() else None
        if fault and method.__name__ in FAILING_METHODS[fault["call"]]:
            if fault["call"] == "migrate":  # a driver reports this failure through a callback
                _, context, instance, destination, _, recover, _, data = arguments
                return recover(context, instance, destination, data)
            if (fault["call"], fault["outcome"]) == ("spawn", "aborted"):
                raise exception.InvalidDiskInfo(reason="injected")  # after which no other host is tried
            raise exception.InternalError("injected")
        return method(*arguments, **options)

    return call


for _name in {name for names in FAILING_METHODS.values() for name in names}:
    setattr(Driver, _name, _with_faults(getattr(Driver, _name)))
