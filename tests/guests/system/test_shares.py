"""Shares and NFS volumes with the system's libvirtd. A tmpfs stands for each export, so no NFS client is needed."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from kilonova.bus.guest import Disk, Share
from kilonova.virt import conformance
from kilonova.virt.driver import ShareFailed, Shares
from kilonova.virt.libvirt.host.hypervisor import run_locally
from kilonova.virt.libvirt.privileged import as_root
from kilonova.virt.libvirt.storage import shares, volumes
from tests.guests.conformance_harness import harness_for_rule
from tests.guests.system.harnesses import system_hosts

pytestmark = [pytest.mark.root, pytest.mark.full]
SHARE = Share("share", "tag", "NFS", "filer:/export")


def with_tmpfs(argv: Sequence[str]) -> str:
    return run_locally([{"nfs": "tmpfs", "ceph": "unknown"}.get(word, word) for word in argv])


def test_an_export_is_mounted_while_any_guest_needs_it(qemu_cache: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(as_root, "run_locally", with_tmpfs)
    with system_hosts(qemu_cache, shared=False) as hosts, closing(hosts.driver()) as driver:
        (rule,) = (rule for rule in conformance.RULES if rule.protocol == Shares)
        rule.check(replace(harness_for_rule(rule, hosts, driver), share=SHARE))

        host, spec = driver.hypervisor("one"), hosts.guest(shares=(SHARE,))
        point = shares.get_mount_point(host, SHARE)
        disk = Disk(volume_id="v", connection={"driver_volume_type": "nfs", "export": SHARE.export, "name": "volume-v"})
        assert volumes.connect(host, "other", disk).source == str(point / "volume-v")
        driver.mount("one", spec.uuid, SHARE)
        driver.start("one", spec)
        assert str(point) in hosts.machines[0].run(["ps", "-ww", "-C", "virtiofsd", "-o", "args="])
        driver.remove("one", spec.uuid, ())
        assert point.is_mount()
        volumes.disconnect(host, "other", disk)
        with pytest.raises(ShareFailed):
            driver.mount("one", spec.uuid, Share("second", "tag", "CEPHFS", "monitor:/", "user", "key"))
        assert [*point.parent.iterdir(), *host.instances_path.glob("_connections/one/*")] == []
