"""A live migration that is too slow ends by post-copy."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from kilonova.core import ids, states
from kilonova.virt.libvirt import domains
from kilonova.virt.libvirt.binding import libvirt
from tests.guests import boot_sector
from tests.guests.cloud import eventually
from tests.guests.system.benches import system_hosts
from tests.guests.system.machines import QEMU_USER

pytestmark = [pytest.mark.root, pytest.mark.long]

SLOW = {"live_migration_permit_post_copy": True, "live_migration_bandwidth": 1}


@pytest.mark.parametrize("shared", [True, False], ids=["shared", "copied"])
def test_the_guest_runs_on_the_destination_before_its_memory_is_there(qemu_cache: Path, shared: bool) -> None:
    user = QEMU_USER if int(Path("/proc/sys/vm/unprivileged_userfaultfd").read_text()) else "root"
    with system_hosts(qemu_cache, shared=shared, qemu_user=user, **SLOW) as hosts, closing(hosts.driver()) as driver:
        spec, migration = hosts.guest(memory_mb=4096, vifs=(hosts.port(),)), ids.new_uuid()  # empty pages take 9 s
        driver.start("one", spec)
        eventually(lambda: boot_sector.READY in driver.console_output("one", spec.uuid))
        resumed: list[tuple[int, int]] = []
        driver.hypervisor("two").connection.get().domainEventRegisterAny(
            None, libvirt.VIR_DOMAIN_EVENT_ID_LIFECYCLE, lambda *event: resumed.append(event[2:4]), None
        )
        plan = driver.check("one", spec.uuid, migration, driver.offer("two", migration, spec), None)
        assert bool(plan.disks) != shared

        driver.migrate("one", spec.uuid, plan)
        driver.steer("one", spec.uuid, migration, "post-copy")
        eventually(lambda: driver.migrate("one", spec.uuid, plan).phase == "left")

        handover = driver.migrate("one", spec.uuid, plan).handover
        assert driver.land("two", spec.uuid, migration, handover).power_state == states.RUNNING
        assert driver.withdraw("one", spec.uuid, migration, ())
        assert (libvirt.VIR_DOMAIN_EVENT_RESUMED, libvirt.VIR_DOMAIN_EVENT_RESUMED_POSTCOPY) in resumed
        domains.get(driver.hypervisor("two"), spec.uuid).shutdown()  # only a guest that is alive obeys
        eventually(lambda: driver.guest("two", spec.uuid).power_state == states.SHUTDOWN)
