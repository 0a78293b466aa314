"""The openstack command against `kilonova up`: the life of a server, as a script on a build machine would have it."""

from __future__ import annotations

from tests.suites.clients import cloud, run_openstack_commands
from tests.support.cloud_process import CloudProcess

__all__ = ["cloud"]

LEFT = "kilonova server list -f value\nkilonova volume list -f value"
COMMANDS = f"""
kilonova security group create web
kilonova security group rule create --protocol tcp --dst-port 22 web
kilonova port create --network private door
kilonova volume create --size 1 data
kilonova image create --volume data copy
kilonova volume create --size 1 --image copy again
kilonova server create --flavor m1.nano --image cirros-0.6.3-x86_64-disk --nic port-id=door --wait one
kilonova server add security group one web
kilonova server remove security group one default
kilonova server add volume one data
kilonova server volume list one
kilonova console url show one
kilonova console url show --serial one
kilonova server resize --flavor m1.tiny --wait one
kilonova server resize confirm one
kilonova server event list one
kilonova usage show
kilonova-admin server migration list
kilonova-admin host list
kilonova-admin server list --all-projects --long
kilonova project cleanup --auto-approve --auth-project
{LEFT}
"""


def test_a_script_gets_through_and_leaves_nothing(cloud: CloudProcess) -> None:
    commands = COMMANDS.strip().splitlines()
    ran = dict(zip(commands, run_openstack_commands(cloud, commands), strict=True))
    assert {command: output for command, (code, output) in ran.items() if code} == {}
    assert [ran[command][1].strip() for command in LEFT.splitlines()] == ["", ""]
