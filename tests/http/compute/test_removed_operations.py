"""Operations that Nova has removed answer 410 Gone at every microversion, and say what to use instead."""

from __future__ import annotations

import re

import pytest

from kilonova.api.compute.removed_operations import OPS
from tests.support.compute_client import ComputeClient


@pytest.mark.parametrize("version", ["2.1", "2.36", "latest"])
def test_a_removed_operation_is_gone_at_every_version(demo: ComputeClient, version: str) -> None:
    for op in OPS:
        body = {op.action: None} if op.action else None
        message = demo.at(version).refused(410, op.method, re.sub(r"\{.*?\}", "1", op.path), body)
        assert message.startswith(f"{op.method} {op.path}")


def test_the_fault_has_novas_name_and_names_the_replacement(demo: ComputeClient) -> None:
    answer = demo.request("POST", "/os-networks", {"network": {}})
    (name,) = answer.body
    assert name == "computeFault"
    assert answer.body[name]["message"] == (
        "POST /os-networks has been removed from the Compute API. The network service manages networks. "
        "This resource is no longer available. No forwarding address is given."
    )
