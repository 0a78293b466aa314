"""The lock that keeps nova-compute from starting on an adopted host."""

from argparse import Namespace
from dataclasses import replace
from unittest.mock import Mock

import pytest
from oslo_config import cfg

from kilonova.bus.adoption import Adoption
from kilonova.cmd.nova import global_options
from kilonova.virt.libvirt.host import compute_id
from kilonova.virt.libvirt.host.adopted_host import AdoptedHost
from kilonova.virt.libvirt.nova import adoption
from kilonova.virt.libvirt.storage import shared_connections
from kilonova.wiring import libvirt_host
from tests.support.waiting import advance
from tests.unit.virt.libvirt.sample_domains import HOST

NODE = "0123abcd-4567-4000-8000-000000000001"


def can_nova_start(directory):
    assert compute_id.find(directory, ()) == NODE
    is_unlocked = (directory / "compute_id").read_text() == NODE
    assert (directory / "nova-compute.conf").exists() != is_unlocked
    return is_unlocked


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


def test_an_adopted_host_refuses_databases_that_do_not_have_it(tmp_path):
    host = replace(HOST, node_uuid=NODE, adopted=AdoptedHost.create(tmp_path, "node", NODE))
    with pytest.raises(adoption.AdoptionRefused, match="the databases do not have it"):
        adoption.adopt(host, tmp_path, lambda request: Adoption())


def test_a_host_is_not_given_back_while_its_agent_runs(tmp_path):
    guard = libvirt_host.HostGuard(HOST, tmp_path, None)
    guard.start()
    with pytest.raises(libvirt_host.AgentRunning), libvirt_host._excluding_agent(tmp_path):
        pass
    guard.stop()
    with libvirt_host._excluding_agent(tmp_path):
        pass


def test_the_lock_outlasts_the_agent_once_the_takeover_is_finished(tmp_path):
    host = replace(HOST, node_uuid=NODE, adopted=AdoptedHost.create(tmp_path, "node", NODE))
    bus = Mock(call=Mock(side_effect=[OSError(), Adoption(), Adoption(finished=True)]))
    guard = libvirt_host.HostGuard(host, tmp_path, bus)
    guard.start()
    advance(100)
    guard.stop()
    assert (bus.call.call_count, can_nova_start(tmp_path)) == (3, False)


def test_the_lock_holds_in_a_container_that_rewrites_compute_id(tmp_path, monkeypatch):
    host = replace(HOST, node_uuid=NODE, adopted=AdoptedHost.create(tmp_path, "node", NODE, permanent=True))
    (tmp_path / "compute_id").write_text(NODE)
    (hidden := tmp_path / "etc/nova-compute.conf").parent.mkdir()
    hidden.touch()
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(global_options, "_SYSTEM_FOLDERS", [hidden.parent])
    with pytest.raises(cfg.ConfigFileParseError, match="Kilonova manages this host"):
        cfg.ConfigOpts()([], project="nova", prog="nova-compute")
    files = global_options.list_files("nova-compute", Namespace(sources=[]))
    assert [path for path in files if path.name == hidden.name] == [hidden]
    guard = libvirt_host.HostGuard(host, tmp_path, None)
    guard.start()
    guard.stop()
    assert not can_nova_start(tmp_path)


def test_an_operators_file_in_state_path_is_kept(tmp_path):
    (own := tmp_path / "nova-compute.conf").write_text("[DEFAULT]\n")
    AdoptedHost.create(tmp_path, "node", NODE).delete()
    assert own.read_text() == "[DEFAULT]\n"


def test_an_adopted_host_mounts_an_export_where_nova_will_unmount_it(tmp_path):
    host = replace(HOST, instances_path=tmp_path / "instances", adopted=AdoptedHost.create(tmp_path, "node", NODE))
    assert shared_connections.get_mount_point(host, "nfs:/volumes") == tmp_path / "mnt/1593b5f4df829703677b139879cc7c1a"
