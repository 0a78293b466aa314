"""The contents of a guest's config drive: the metadata service's files, for guests that read them from a disk.

Agents have no database access, so they fetch the files from a conductor with the RPC method `config_drive`.
"""

from __future__ import annotations

from kilonova.bus import calls
from kilonova.bus.calls import ConfigDrive, GetConfigDrive
from kilonova.bus.interface import Handler
from kilonova.compute.api_context import ApiContext
from kilonova.core import json, lazy_imports
from kilonova.core.context import Context
from kilonova.metadata.server_data import LATEST, ServerMetadata
from kilonova.metadata.settings import MetadataSettings

with lazy_imports.postpone():
    from kilonova.compute.servers import instance_metadata
    from kilonova.metadata import ec2, openstack


def build_handlers(api: ApiContext, settings: MetadataSettings) -> dict[str, Handler]:
    """Return the conductor's RPC handlers for config drives."""

    def handle(_ctx: Context, request: GetConfigDrive) -> ConfigDrive:
        data = instance_metadata.load(api, request.server)
        return ConfigDrive(build_files(ServerMetadata(api, settings, data, request.admin_password, request.addresses)))

    return {calls.config_drive.name: handle}


def build_files(source: ServerMetadata) -> dict[str, bytes]:
    """Return the config drive's files by path. The password that the guest posts is not included."""
    contents = {f"ec2/{LATEST}/meta-data.json": json.dumps(ec2.build_document(source))}
    if source.data.user_data is not None:
        contents[f"ec2/{LATEST}/user-data"] = source.data.user_data
    for version in (*openstack.VERSIONS, LATEST):
        for name in openstack.list_file_names(source, version):
            content = openstack.read(source, (version, name)) if name != openstack.PASSWORD else None
            if content is not None:
                contents[f"openstack/{version}/{name}"] = content
    for index, (_, text) in enumerate(source.data.files):
        contents[f"openstack/{openstack.CONTENT}/{index:04}"] = text
    return contents
