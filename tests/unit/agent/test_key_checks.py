"""Which images the agent verifies before a command, and what it does without a key manager."""

from unittest.mock import Mock

import pytest
from msgspec.structs import replace

from kilonova.agent.commands import DiskRemovalFailed
from kilonova.agent.image_signatures import ImageUntrusted, SignatureSettings
from kilonova.agent.key_checks import KeyChecks
from kilonova.bus.guest import Disk, GuestSpec, Image
from kilonova.bus.guest_commands import CommandId, Rebuild, Rescue, Spawn
from kilonova.virt.driver import GuestAborted, GuestUnharmed

TICKET = CommandId("cell", "workflow", "step", 1, 1, "server", "host")
GUEST = GuestSpec("server", "name", "name", "project", "user", 1, 64, 1, image=Image("image"), strict=True)
TRUSTING = replace(GUEST, trusted_certs=("ca",))
ALL = SignatureSettings(verify_all=True)
DEFAULT = SignatureSettings(validate_certificates=True, default_certificates=("default",))


class Driver:
    name = "real"

    def __init__(self, *traits):
        self.capabilities = lambda: traits


@pytest.mark.parametrize(
    ("settings", "command", "verified"),
    [
        (SignatureSettings(), Spawn(TICKET, GUEST), []),
        (SignatureSettings(), Spawn(TICKET, TRUSTING), [("image", ("ca",))]),
        (DEFAULT, Rebuild(TICKET, GUEST), [("image", ("default",))]),
        (DEFAULT, Rescue(TICKET, TRUSTING, Image("rescue")), [("rescue", ("ca",))]),
        (ALL, Spawn(TICKET, replace(GUEST, image=Image("image", {"kernel_id": "k"}))), [("image", ()), ("k", ())]),
        (ALL, Spawn(TICKET, replace(GUEST, disks=(Disk(boot_index=0),))), []),
        (ALL, Spawn(TICKET, replace(GUEST, temporary_image=True)), []),
    ],
)
def test_the_images_of_new_root_disks_are_verified(settings, command, verified):
    verifier = Mock()
    assert KeyChecks(settings, verifier).prepare(Driver(), command).guest.trusted_certs == ()
    assert [call.args for call in verifier.verify.call_args_list] == verified


@pytest.mark.parametrize("verifier", [None, Mock(keys=Mock(exists=lambda: False))])
@pytest.mark.parametrize(
    ("command", "error"),
    [
        (Spawn(TICKET, GUEST), ImageUntrusted),
        (Rebuild(TICKET, GUEST), DiskRemovalFailed),
        (Rescue(TICKET, GUEST, Image("rescue")), GuestUnharmed),
    ],
)
def test_no_image_passes_unverified_without_a_key_manager(verifier, command, error):
    with pytest.raises(error, match="the host has no key manager"):
        KeyChecks(ALL, verifier).prepare(Driver(), command)


def test_without_a_key_manager_the_certificates_are_left_to_the_driver():
    evacuation = Spawn(TICKET, TRUSTING, replace=True)
    assert KeyChecks().prepare(Driver("COMPUTE_TRUSTED_CERTS"), evacuation).guest == TRUSTING
    with pytest.raises(GuestAborted, match="does not verify image signatures"):
        KeyChecks().prepare(Driver(), evacuation)
