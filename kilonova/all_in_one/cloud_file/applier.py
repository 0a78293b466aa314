"""Decides whether a starting cloud gets its cloud file, checks the file against the cloud, and applies it."""

from __future__ import annotations

from typing import Final

from kilonova.all_in_one.assembly import Assembly
from kilonova.all_in_one.cloud_file import compute, networks, projects, storage
from kilonova.all_in_one.cloud_file.requests import Api
from kilonova.conf.all_in_one import AllInOneSettings
from kilonova.conf.cloud_file import CloudFile
from kilonova.embedded.network.tables import milestones
from kilonova.http.transport import WsgiTransport
from kilonova.wiring.process_components import strip_path_prefix

_APPLIED: Final = "cloud file"
"""A milestone in the cloud's data. A new or reset cloud lacks it, and so does one that crashed while it was applied."""


class Applier:
    """The application of a cloud file to one assembled cloud."""

    def __init__(self, file: CloudFile, assembly: Assembly, settings: AllInOneSettings) -> None:
        self._file, self._hosts, self._temporary = file, assembly.hosts, settings.temporary
        self._embedded = assembly.embedded
        transport = WsgiTransport(strip_path_prefix(settings.prefix, assembly.app))
        self._api = Api(transport, settings.base_url, self._embedded.create_service_account("nova"))

    def was_applied(self) -> bool:
        """Return whether the cloud's data has been through a whole application of some cloud file."""
        with self._embedded.network.database.read() as c:
            return milestones.any(c, {"name": _APPLIED})

    def adopt(self) -> None:
        """Leave a restored snapshot from before the file as it is, except that demo's credentials need the projects."""
        if not self.was_applied():
            projects.apply_projects(self._api, self._file)
            self._mark_applied()

    def _mark_applied(self) -> None:
        if not self.was_applied():
            with self._embedded.network.database.write() as c:
                milestones.insert(c, {"name": _APPLIED})

    def check(self) -> None:
        """Raise CloudFileInvalid if the file contradicts what the cloud has. Changes nothing, and needs no start."""
        planned = {one.name.lower(): f"new-{index}" for index, one in enumerate(self._file.declared.projects)}
        ids = planned | projects.list_ids(self._api)
        compute.check_hosts(self._api, self._file, self._hosts)
        storage.match_images(self._api, self._file, ids)
        networks.check(self._embedded.network, self._file, ids)

    def apply(self) -> None:
        """Give the started cloud what the file declares. Raises CloudFileInvalid if a service refuses a value."""
        api, file = self._api, self._file
        ids = projects.apply_projects(api, file)
        if self._temporary:
            self._embedded.remove_quotas()  # of the new projects too
        compute.apply_hosts(api, file, self._hosts)
        compute.apply_flavors(api, file)
        compute.apply_keypairs(api, file)
        storage.apply_images(api, file, ids)
        storage.apply_volume_types(api, file)
        networks.apply(self._embedded.network, file, ids)
        projects.apply_quotas(api, file, ids)
        self._mark_applied()
