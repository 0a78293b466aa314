"""The obstacles on the way back. Their remedies are requests to Kilonova, so a case makes the driver's calls."""

from kilonova.core import ids
from kilonova.virt.libvirt.migration.live_migration_data import IncomingState, write_state
from kilonova.virt.libvirt.nova import remedies
from tests.guests.remedies.operators import BACK, TPM, case, fake_ceph, resize
from tests.guests.takeovers import HOST


@case(remedies.CONFIRM_RESIZE, BACK, discarded="original")
@case(remedies.CONFIRM_RESIZE, full=[BACK], discarded="copy")
def open_resize(op, discarded):
    op.create()
    with op.takeover.open_driver() as driver:
        migration = resize(op, driver)
        op.see("It is being resized")
        driver.discard(HOST, op.uuid, migration, discarded, ())


@case(remedies.END_RESCUE, BACK)
def kilonovas_rescue(op):
    op.create()
    op.takeover.change(shutdown_timeout=0)
    with op.takeover.open_driver() as driver:
        driver.rescue(HOST, op.spec, op.hosts.image, None, None)
        op.see("It is in rescue")
        driver.unrescue(HOST, op.spec)


@case(remedies.END_MIGRATION, BACK)
def arriving_guest(op):
    op.create()
    op.domain.create()
    write_state(op.host, op.uuid, IncomingState(migration := ids.new_uuid()))
    op.see("Its live migration has not ended")
    with op.takeover.open_driver() as driver:
        driver.land(HOST, op.uuid, migration, {})


def stop(op):
    with op.takeover.open_driver() as driver:
        if "Resume its server" in op.text:
            driver.power(HOST, op.uuid, "running", 0)
        driver.power(HOST, op.uuid, "shutdown", 0)


@case(remedies.STOP, BACK, state="running")
@case(remedies.RESUME_AND_STOP, full=[BACK], state="suspended")
def other_format(op, state):
    op.create()
    op.domain.create()
    if state == "suspended":
        op.domain.managedSave()
    op.takeover.change(images_type="raw")
    op.see("nova-compute would take them for raw")
    stop(op)


@case(remedies.CHANGE_BACKEND, BACK)
def files_on_a_host_with_ceph(op):
    op.create()
    fake_ceph(op)
    op.takeover.change(images_type="rbd", images_rbd_pool="vms")
    op.see("Its disks are qcow2")
    op.takeover.change(images_type="qcow2")


@case(remedies.STOP_OR_MIGRATE, BACK)
def relative_base(op):
    op.host.adopted.delete()
    op.create()
    op.domain.create()
    op.see("by a relative path")
    stop(op)


@case(remedies.REMOVE_TPM, BACK)
def tpm_without_a_key(op):
    op.create(**TPM)
    op.see("Its TPM has no key")
    op.change_server(flavor={})
    with op.takeover.open_driver() as driver:
        driver.discard(HOST, op.uuid, resize(op, driver), "original", ())
