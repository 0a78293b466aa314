"""A live migration that does not converge ends by post-copy."""

from __future__ import annotations

from pathlib import Path

import pytest

from kilonova.core import states
from kilonova.virt.libvirt.host.python_binding import libvirt
from tests.guests import boot_sector
from tests.guests.host_pairs import SLOW_LINK, LiveMigrationRun, paired
from tests.guests.system.harnesses import system_hosts
from tests.guests.system.machines import QEMU_USER

pytestmark = [pytest.mark.root, pytest.mark.full]


@pytest.mark.parametrize("shared", [True, False], ids=["shared", "copied"])
def test_a_busy_guest_runs_on_the_destination_before_its_memory_is_there(qemu_cache: Path, shared: bool) -> None:
    user = QEMU_USER if int(Path("/proc/sys/vm/unprivileged_userfaultfd").read_text()) else "root"
    with (
        system_hosts(qemu_cache, shared=shared, qemu_user=user) as hosts,
        paired(hosts.driver(), live_migration_permit_post_copy=True, **SLOW_LINK) as pair,
    ):
        events: list[tuple[int, int]] = []
        pair.driver.hypervisor(pair.one).connection.get().domainEventRegisterAny(
            None, libvirt.VIR_DOMAIN_EVENT_ID_LIFECYCLE, lambda *event: events.append(event[2:4]), None
        )
        spec = pair.boot(hosts.guest(image=hosts.images.add(boot_sector.BUSY), vifs=(hosts.port(),)))
        move = LiveMigrationRun(pair, spec).prepare().under_way()
        assert bool(move.plan.disks) != shared
        move.steer("post-copy")
        assert move.finish() == states.RUNNING
        assert (libvirt.VIR_DOMAIN_EVENT_SUSPENDED, libvirt.VIR_DOMAIN_EVENT_SUSPENDED_POSTCOPY) in events
