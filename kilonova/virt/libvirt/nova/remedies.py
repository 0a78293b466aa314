"""The remedies for a guest that cannot be adopted.

Some remedies need the Compute API, which refuses requests for a guest that is set aside. `describe` replaces them.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

ADOPT_AS_IT_IS: Final = "adopt_as_it_is"
"""A file in a guest's directory, with which an operator accepts that Kilonova could not start the guest again."""

UNDEFINE: Final = "Save its XML with `virsh dumpxml`, shut it down, and run `virsh undefine --keep-nvram --keep-tpm`."
REPLACE: Final = "Copy its data to a new server without this feature, and delete it."
CHANGE_SETTINGS: Final = (
    "Correct the option, resize its server to another flavor, or change the property with "
    "`nova-manage image_property set`."
)
HARD_REBOOT: Final = "Hard-reboot its server."
CHECK_VOLUMES: Final = "Hard-reboot its server, and check the data of the volumes."
UNRESCUE: Final = "Unrescue its server. If that is not in rescue, delete unrescue.xml in its directory."
REBIND: Final = "Correct the port's binding in Neutron, and hard-reboot its server."
USE_NATIVE_LUKS: Final = "Retype the volume to a type with the provider luks if it has another one, and hard-reboot it."
MOVE_DISK: Final = (
    "Shut it down, copy the disk with `qemu-img convert` into its directory as disk, disk.eph0 or disk.swap, and name "
    "that file with `virsh edit`."
)

_AS_IT_IS: Final = f"Create the file {{directory}}/{ADOPT_AS_IT_IS} to have it adopted as it is"
_WHEN_SET_ASIDE: Final = {
    REPLACE: f"Copy its data to a new server. {UNDEFINE} Delete its server after the agent's restart.",
    CHANGE_SETTINGS: f"Correct the agent's option. Or: {_AS_IT_IS}, and then resize its server or take a snapshot.",
    HARD_REBOOT: "Shut it down, and correct that with `virsh edit`.",
    CHECK_VOLUMES: "Shut it down. Hard-reboot its server after the agent's restart, and check the data of the volumes.",
    UNRESCUE: "If it has a rescue disk, shut it down, and `virsh define` {directory}/unrescue.xml. Delete that file.",
    REBIND: "Correct the port's binding in Neutron.",
    USE_NATIVE_LUKS: "Shut it down, and run `cryptsetup close` for the device. Only the provider luks is supported.",
}


def describe(obstacles: Iterable[tuple[str, str]], directory: Path) -> str:
    """Return the reason for which a guest is set aside, with all steps that get it adopted.

    obstacles: each problem with its remedy.
    """
    steps = (f"{problem} {_WHEN_SET_ASIDE.get(remedy, remedy)}" for problem, remedy in obstacles)
    return " ".join((*steps, "Then restart the agent.")).replace("{directory}", str(directory))
