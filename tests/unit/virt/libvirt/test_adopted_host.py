"""The lock that keeps nova-compute from starting on an adopted host."""

import pytest

from kilonova.virt.libvirt.host import compute_id
from kilonova.virt.libvirt.host.adopted_host import AdoptedHost

NODE = "0123abcd-4567-4000-8000-000000000001"


def can_nova_start(directory):
    assert compute_id.find(directory, ()) == NODE
    return (directory / "compute_id").read_text() == NODE


@pytest.mark.parametrize("is_changed", [False, True])
def test_the_lock_ends_with_the_agent_only_if_nothing_was_changed(tmp_path, is_changed):
    host = AdoptedHost.create(tmp_path, "node", NODE)
    assert not can_nova_start(tmp_path)
    if is_changed:
        host.make_permanent()
    AdoptedHost.find(tmp_path).unlock_if_unchanged()
    assert can_nova_start(tmp_path) != is_changed
    host.delete()
    assert can_nova_start(tmp_path)
    assert AdoptedHost.find(tmp_path) is None
