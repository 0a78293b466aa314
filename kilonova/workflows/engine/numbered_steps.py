"""The steps of each workflow in the releases up to 0.2.0, whose journal entries have only a step's number.

This table describes stored data, so it never changes.
"""

from __future__ import annotations

from typing import Final

_STEPS: Final = {
    "assisted_snapshot": "snapshot report",
    "attach_interface": "plug",
    "attach_share": "grant",
    "attach_volume": "connect plug complete",
    "boot": "schedule hand_over",
    "build": "claim networking block_devices spawn plug",
    "build_with_accelerators": "claim accelerators networking block_devices spawn plug",
    "change_cell": "settle freeze copy map",
    "change_password": "settle record",
    "confirm_resize": "drop_original",
    "crash_dump": "dump",
    "delete": "settle destroy release drop_original",
    "delete_volumes": "delete",
    "detach_interface": "wait unplug release",
    "detach_share": "wait unmount revoke",
    "detach_volume": "unplug disconnect",
    "evacuate": "settle check schedule fence claim accelerators connect spawn plug switch run release",
    "extend_volume": "store grow",
    "follow_caching": "follow",
    "forget_host": "forget",
    "live_migration": "settle schedule describe claim connect offer check plug migrate land withdraw release",
    "mirror_aggregates": "mirror",
    "move_batch": "announce move",
    "offload": "settle image connect switch destroy release",
    "power": "settle power",
    "rebuild": "settle start finish",
    "rebuild_volume": "settle check release reserve reimage connect start finish",
    "recover_host": "evacuate",
    "rescue": "settle rescue",
    "resize": "settle check schedule pack claim connect unpack plug switch run release",
    "restore": "settle start",
    "revert_resize": "settle stop connect activate plug switch run discard release",
    "shelve": "settle image stop upload",
    "snapshot": "settle upload rotate",
    "soft_delete": "settle stop drop_original",
    "swap_volume": "connect swap complete",
    "unrescue": "settle unrescue",
    "unshelve": "settle image schedule claim accelerators connect spawn plug switch run release",
    "unshelve_on_host": "settle start release",
    "volume_image": "record",
}
NUMBERED_STEPS: Final = {workflow: tuple(steps.split()) for workflow, steps in _STEPS.items()}
