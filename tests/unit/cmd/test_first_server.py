from __future__ import annotations

from kilonova.cmd.support.client_files import FIRST_SERVER
from kilonova.compute.initial_data import FLAVORS
from kilonova.embedded.images.bootstrap import DEFAULT_IMAGES


def test_the_create_command_that_is_shown_uses_names_that_a_new_cloud_has() -> None:
    flavor, image, network = FIRST_SERVER
    assert flavor in {name for name, *_ in FLAVORS}
    assert image in {name for name, _ in DEFAULT_IMAGES}
    assert network == "private"  # made by embedded.network.topology, whatever its addresses
