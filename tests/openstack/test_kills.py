"""Kilonova's processes are killed at random, on hosts with qcow2 disks."""

from tests.openstack.random_kills import assert_kills_lose_nothing


def test_no_kill_loses_data_or_leaves_anything_behind(project):
    assert_kills_lose_nothing(project)
