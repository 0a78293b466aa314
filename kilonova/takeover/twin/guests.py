"""Creates the simulated guests of a twin's servers, in their power states and with their CPUs and devices."""

from __future__ import annotations

import msgspec

from kilonova.bus.guest import GuestSpec, Image, Vif
from kilonova.compute.servers.migration_setup import Move
from kilonova.core import clock, states
from kilonova.core.numa.serialization import dump_guest
from kilonova.core.pci.requests import from_json
from kilonova.core.scheduling.request_spec import FlavorSpec
from kilonova.core.server import BlockDevice, Server, boots_from_volume
from kilonova.core.server_location import Location
from kilonova.takeover.formats import hardware, request_specs, versioned_objects
from kilonova.takeover.importing.server_import import ConvertedServer
from kilonova.takeover.problems import RowDamaged
from kilonova.takeover.rows import Row, parsing
from kilonova.takeover.snapshot import Snapshot
from kilonova.takeover.twin.providers import CopiedPlacement
from kilonova.virt.simulated import cold_migration
from kilonova.virt.simulated.store import Guest, GuestStore
from kilonova.workflows.steps.disks import to_disk


class GuestWriter:
    """Fills the store of the simulated driver. held: as in `Hosts`."""

    def __init__(self, store: GuestStore, placement: CopiedPlacement, held: dict[tuple[str, str], list[str]]) -> None:
        self._store, self._placement, self._held = store, placement, held

    def add(self, converted: ConvertedServer, nova: Snapshot) -> None:
        """Create a server's guest, and complete the row of its unconfirmed resize. Raises RowDamaged.

        nova: the database of its cell.
        """
        server = Server(**converted.instance)
        if not server.host:
            return
        devices = msgspec.convert(converted.cell_rows["block_device_mapping"], list[BlockDevice])
        (extra,) = converted.cell_rows["instance_extra"]
        with parsing("instance_info_caches.network_info"):
            flavor = msgspec.convert(server.flavor, FlavorSpec)
            here = Location(
                flavor, server.host, numa_topology=extra["numa_topology"], pci_requests=extra["pci_requests"]
            )
            spec = self._build_spec(server, devices, here)
        started = str(clock.iso_micro(server.launched_at or server.created_at))
        guest = Guest(server.host, spec, server.power_state, 1, started)
        resize = next((row for row in converted.cell_rows["migrations"] if row["status"] == "finished"), None)
        if resize is None:
            self._store.put(guest, server.image_ref if server.vm_state == states.RESCUED else None)
            return
        source = self._find_source(server, resize, nova)
        move = Move(resize["uuid"], destination=source, stopped=server.power_state != states.RUNNING)
        resize["revert"] = msgspec.to_builtins(move)
        original = Guest(str(source.host), self._build_spec(server, devices, source), states.SHUTDOWN, 1, started)
        self._store.put(original)
        packed = cold_migration.pack(self._store, original, resize["uuid"])
        cold_migration.unpack(self._store, guest.host, spec, resize["uuid"], packed)
        self._store.update(guest)

    def _build_spec(self, server: Server, devices: list[BlockDevice], at: Location) -> GuestSpec:
        vifs = msgspec.convert(server.network_info, tuple[Vif, ...])
        of_ports = {vif.pci_slot for vif in vifs}
        return GuestSpec(
            uuid=server.uuid,
            name=server.display_name,
            hostname=server.hostname,
            project_id=server.project_id,
            user_id=server.user_id,
            vcpus=at.flavor.vcpus,
            memory_mb=at.flavor.memory_mb,
            root_gb=0 if boots_from_volume(devices) else at.flavor.root_gb,
            ephemeral_gb=at.flavor.ephemeral_gb,
            swap_mb=at.flavor.swap,
            image=Image(server.image_ref, server.image_properties),
            flavor=msgspec.to_builtins(at.flavor),
            vifs=vifs,
            disks=tuple(map(to_disk, devices)),
            config_drive=server.config_drive,
            pci_requests=from_json(at.pci_requests) if at.pci_requests else (),
            numa_topology=at.numa_topology or "",
            pci_devices=tuple(sorted(set(self._held.get((str(at.host), server.uuid), ())) - of_ports)),
            strict=server.strict_hardware,
        )

    def _find_source(self, server: Server, resize: Row, nova: Snapshot) -> Location:
        """Return where a revert of the resize takes the server."""
        extra = nova.read("instance_extra", "instance_uuid", [server.uuid])[-1]
        with parsing("instance_extra.flavor"):
            flavors = versioned_objects.load(extra["flavor"])
            flavor = request_specs.flavor_from_nova(flavors["old"] or flavors["cur"])
        with parsing("instance_extra.migration_context"):
            context = versioned_objects.load(extra["migration_context"]) or {}
            fields = context.get("old_numa_topology")
            topology = fields and dump_guest(hardware.topology_from_nova(fields, on_host=True))
            requests = map(hardware.pci_request_from_nova, (context.get("old_pci_requests") or {}).get("requests", ()))
            of_flavor = [request for request in requests if request.requester is None]
        nodes = [row for row in nova.read("compute_nodes", "host", [resize["source_compute"]]) if not row["deleted"]]
        if not resize["source_compute"]:
            raise RowDamaged("migrations.source_compute is NULL")
        return Location(
            flavor,
            resize["source_compute"],
            resize["source_node"],
            nodes[0]["uuid"] if nodes else None,
            server.availability_zone,
            self._placement.get_allocations(resize["uuid"]),
            numa_topology=topology,
            pci_requests=msgspec.json.encode(of_flavor).decode() if of_flavor else None,
        )
