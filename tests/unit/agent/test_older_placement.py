"""The Placement of Nova 29 lacks standard traits that hosts have."""

from unittest.mock import Mock

import pytest

from kilonova.agent.resource_tracker import ResourceTracker
from kilonova.clients.rest import RemoteInvalid


def set_traits(refusal):
    tracker = object.__new__(ResourceTracker)
    tracker._placement = placement = Mock(set_traits=Mock(side_effect=[RemoteInvalid(refusal), 2]))
    tracker._set_traits("provider", frozenset({"COMPUTE_NODE", "COMPUTE_NODE_NEW"}), 1)
    return placement.set_traits.call_args.args[1]


def test_a_provider_gets_the_traits_that_placement_knows():
    assert set_traits("The request is incorrect. No such trait COMPUTE_NODE_NEW  ") == {"COMPUTE_NODE"}


def test_another_refusal_is_raised():
    with pytest.raises(RemoteInvalid):
        set_traits("COMPUTE_NODE is not welcome.")
