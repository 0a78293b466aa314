"""The files of a guest's config drive: what the metadata service tells, for guests that read it from a disk.

Agents ask a conductor for them by the row `config_drive`, because they reach no database.
"""

from __future__ import annotations

from kilonova.bus import calls
from kilonova.bus.bus import Handler
from kilonova.bus.calls import ConfigDrive, ConfigDriveOf
from kilonova.compute.api_context import ApiContext
from kilonova.compute.servers import instance_metadata
from kilonova.core import json
from kilonova.core.context import Context
from kilonova.metadata import ec2, openstack
from kilonova.metadata.server_data import LATEST, Reading
from kilonova.metadata.settings import MetadataSettings


def handlers(api: ApiContext, settings: MetadataSettings) -> dict[str, Handler]:
    """What a conductor answers, for `Bus.serve`."""

    def answer(_ctx: Context, asked: ConfigDriveOf) -> ConfigDrive:
        data = instance_metadata.by_id(api, asked.server)
        return ConfigDrive(files(Reading(api, settings, data, asked.admin_password, asked.addresses)))

    return {calls.config_drive.name: answer}


def files(reading: Reading) -> dict[str, bytes]:
    """Return the files by their paths. What the guest itself sets, its password, is no part of them."""
    found = {f"ec2/{LATEST}/meta-data.json": json.dumps(ec2.document(reading))}
    if reading.data.user_data is not None:
        found[f"ec2/{LATEST}/user-data"] = reading.data.user_data
    for version in (*openstack.VERSIONS, LATEST):
        for name in openstack.names(reading, version):
            content = openstack.read(reading, (version, name)) if name != openstack.PASSWORD else None
            if content is not None:
                found[f"openstack/{version}/{name}"] = content
    for index, (_, text) in enumerate(reading.data.files):
        found[f"openstack/{openstack.CONTENT}/{index:04}"] = text
    return found
