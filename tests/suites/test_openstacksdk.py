"""openstacksdk against `kilonova up`."""

from __future__ import annotations

from pathlib import Path

from tests.suites.clients import cloud, output
from tests.suites.openstack_client import client
from tests.support.cloud_process import CloudProcess

__all__ = ["cloud"]


def test_a_server_is_changed_in_every_way_that_terraform_knows_and_leaves_nothing(cloud: CloudProcess) -> None:
    output(cloud, client() / "python", Path(__file__).with_name("with_openstacksdk.py"))
