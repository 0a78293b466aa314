"""The remedies for a guest that cannot be adopted or given back.

Some remedies need the Compute API, which refuses requests for a guest that is set aside. `describe` replaces them.
The operator fills in the words in capitals, so that a report can group the guests that have one remedy.
"""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path
from typing import Final

ADOPT_AS_IT_IS: Final = "adopt_as_it_is"
"""A file in a guest's directory, with which an operator accepts that Kilonova could not start the guest again."""

# A suspended guest resumes with the devices that it was saved with, whatever its definition says.
_RESUME: Final = "Resume it if it is suspended."
_SHUT_DOWN: Final = f"{_RESUME} Shut it down."
_UNDEFINE: Final = (
    "Save its XML with `virsh dumpxml --security-info DOMAIN`, shut it down if it runs, and run "
    "`virsh undefine --managed-save --snapshots-metadata --keep-nvram --keep-tpm DOMAIN`."
)
# After a failed detach only the running guest has the disk, and --persistent then fails.
_DETACH: Final = (
    "Run `virsh detach-disk --live DOMAIN TARGET` if it runs, and `virsh detach-disk --config DOMAIN TARGET` if "
    "`virsh domblklist --inactive DOMAIN` has the disk."
)
_CONVERT: Final = "`qemu-img convert -f OLD_FORMAT -O FORMAT SOURCE FILE`"
_EDIT_DISK: Final = (
    "With `virsh edit DOMAIN`, give the disk the type file, that file, that format and no backingStore. Delete "
    "disk.info in its directory."
)
_RETYPE: Final = (
    "If the volume's provider is not luks, detach the volume, retype it to a type with that provider, and attach it; "
    "for a root volume, copy its data to a new server."
)

UNDEFINE: Final = f"{_UNDEFINE} Its disks stay."
REPLACE: Final = "Copy its data to a new server without this feature, and delete it."
CHANGE_SETTINGS: Final = (
    "Correct the option or the port's binding, resize its server to another flavor, or stop it and change the "
    "property with `nova-manage image_property set`."
)
HARD_REBOOT: Final = "Hard-reboot its server."
CHANGE_TYPE: Final = "Set virt_type as for nova-compute. If it is so already, hard-reboot its server."
CHECK_VOLUMES: Final = "Hard-reboot its server, and check the data of the volumes."
UNRESCUE: Final = (
    "Unrescue its server. If that is not in rescue, delete unrescue.xml in its directory, and "
    "hard-reboot it if it has the disk disk.rescue."
)
REBIND: Final = "Correct the port's binding in Neutron, and hard-reboot its server."
USE_NATIVE_LUKS: Final = f"{_RETYPE} Hard-reboot its server."
MOVE_DISK: Final = (
    f"{_SHUT_DOWN} If its server does not have this disk, run `virsh detach-disk --config DOMAIN TARGET`. Otherwise "
    f"copy the disk with {_CONVERT}. FORMAT is that of the agent's images_type. FILE is a new file in its directory: "
    f"disk for the root disk, disk.swap, disk.config (always raw), or disk.eph0, disk.eph1 and so on. {_EDIT_DISK} "
    "Keep it off while nova-compute would start it from the old disk."
)
UNIFY_FORMATS: Final = (
    f"{_SHUT_DOWN} Copy each disk but disk.config that lacks the format of images_type to a new file with {_CONVERT}. "
    f"Move that into its directory under the disk's name, with the owner of the directory. {_EDIT_DISK}"
)
PULL_BASE: Final = "Run `virsh blockpull {domain} {target} --wait`."
FLATTEN: Final = "Run `qemu-img rebase -f qcow2 -b '' {path}`."
DETACH_DISK: Final = f"{_RESUME} Copy the disk's data elsewhere, and unmount it in the guest. {_DETACH}"
DETACH_VOLUME: Final = f"{_RESUME} Unmount the volume in the guest. {_DETACH}"
END_COPY: Final = (
    "Wait until the snapshot or the swap has ended. If it has none, run `virsh blockjob --abort DOMAIN TARGET`."
)
WAIT: Final = "Wait until that has ended."
DEFINE: Final = (
    "Wait until its snapshot has ended. If it has none, run "
    "`virsh dumpxml --security-info DOMAIN > FILE` and `virsh define FILE`."
)
END_RESIZE: Final = "Confirm or revert the resize. If none is open, move that directory out of instances_path."
RENAME_DIRECTORY: Final = "Confirm or revert the resize. If none is open, remove _resize from that directory's name."
FIND_DIRECTORY: Final = (
    "Set state_path and instances_path as for nova-compute. If they are so already, mount or restore the directory; "
    "an empty one does for a guest without local disks."
)
REPAIR: Final = "Repair or restore what this names."
INSTALL_KEYS: Final = "Install Kilonova on this host with the extra keys."
SET_POOL: Final = "Set images_type to rbd, and images_rbd_pool to that pool."
SET_STATE_PATH: Final = "Set state_path as for nova-compute."

# Only for the way back.
CONFIRM_RESIZE: Final = "Confirm or revert the resize."
END_RESCUE: Final = "Unrescue its server."
END_MIGRATION: Final = "Start Kilonova's services, and wait for it."
STOP: Final = "Stop its server; this command then converts it."
RESUME_AND_STOP: Final = f"Resume its server. {STOP}"
STOP_OR_MIGRATE: Final = "Stop its server, or migrate it live to a host that was adopted from Nova."
CHANGE_BACKEND: Final = (
    "Give the agent and nova-compute the images_type of its disks, or migrate its server to a host that has it. Or "
    "shelve and offload the server until Nova runs, which deletes its ephemeral disks."
)
REMOVE_TPM: Final = (
    "Save the keys that its TPM protects, and resize its server to a flavor without a TPM. If its image asks for the "
    "TPM, copy its data to a new server without one, and delete it."
)

_AS_IT_IS: Final = f"Create the file {{directory}}/{ADOPT_AS_IT_IS} to have it adopted as it is"
_WHEN_SET_ASIDE: Final = {
    REPLACE: (
        f"Copy its data to a new server. {_UNDEFINE} After the agent's restart, delete its server and then "
        "{directory}."
    ),
    CHANGE_SETTINGS: f"Correct the agent's option. Or: {_AS_IT_IS}, and then resize its server or take a snapshot.",
    HARD_REBOOT: f"{_SHUT_DOWN} Correct that with `virsh edit DOMAIN`.",
    CHANGE_TYPE: (
        f"Set virt_type as for nova-compute. If it is so already: {_SHUT_DOWN} Correct its type with "
        "`virsh edit DOMAIN`."
    ),
    CHECK_VOLUMES: (
        "Run `virsh destroy DOMAIN`, because a shutdown may write to the wrong volume. Hard-reboot its server after "
        "the agent's restart, and check the data of the volumes."
    ),
    UNRESCUE: (
        "If it has the disk disk.rescue, shut it down, and run `virsh define {directory}/unrescue.xml`. Delete "
        "unrescue.xml in any case. If its server is in rescue, unrescue it after the agent's restart."
    ),
    REBIND: "Correct the port's binding in Neutron.",
    USE_NATIVE_LUKS: (
        f"Shut it down, and run `cryptsetup close DEVICE`. After the agent's restart: {_RETYPE} Hard-reboot its server."
    ),
}


def describe(obstacles: Iterable[tuple[str, str]], directory: Path) -> str:
    """Return the reason for which a guest is set aside, with all steps that get it adopted.

    obstacles: each problem with its remedy.
    """
    steps = (f"{problem} {_WHEN_SET_ASIDE.get(remedy, remedy)}" for problem, remedy in obstacles)
    text = " ".join((*steps, "Then restart the agent."))
    text = text.replace(_RESUME, "Run `virsh start DOMAIN` if it is suspended.")
    return text.replace("DOMAIN", directory.name).replace("{directory}", str(directory))
