"""Changes the documents of a server that Nova's classes would refuse, or that are too large for Nova's columns."""

from __future__ import annotations

import json as ascii_json
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, Final

import msgspec

from kilonova.compute.way_back import ENCRYPTION_MODELS, ENCRYPTION_PROPERTY, ENCRYPTION_SPEC
from kilonova.core import image_properties, json
from kilonova.core.data_classes import dataclass
from kilonova.core.errors import Invalid
from kilonova.core.numa.guest_topology import build_guest_topology
from kilonova.core.scheduling.request_spec import RequestSpec
from kilonova.takeover.exporting.column_limits import TextLimits
from kilonova.takeover.problems import Repair, Report
from kilonova.takeover.rows import Row

INVALID_PROPERTY: Final = "An image property is left out, because Nova cannot load a server with its value."
NEWER_SETTING: Final = "A setting that this release of Nova lacks is left out. The guest loses it at its next start."
NO_TOPOLOGY: Final = "The request spec has no NUMA topology, because its flavor and image contradict each other."
LARGE_FLAVOR: Final = "The server's copy of its flavor is too large, and loses its description or extra specs."
LARGE_KEY: Final = "The server's copy of its key pair is too large, and loses its comment or is left out."
LONG_CERTIFICATES: Final = "The ids of trusted certificates are too long, and are cut."
NO_SHARES: Final = "This release of Nova has no shares. The guest loses them at its next start."

_IMAGE_PREFIX: Final = "image_"
_SHARES_VERSION: Final = 68
_NEWER_VALUES: Final[Mapping[str, Mapping[str, int]]] = {
    "hw_vif_model": {"igb": 68},
    "hw:vif_model": {"igb": 68},
    ENCRYPTION_PROPERTY: ENCRYPTION_MODELS,
    ENCRYPTION_SPEC: ENCRYPTION_MODELS,
}
"""Values of image properties and extra specs, with the service version of the first release that has them."""
_INTEGER_FIELDS: Final = ("min_disk", "min_ram")
_CELL_PROPERTIES: Final = ("hw_numa_cpus.", "hw_numa_mem.")
_WRAPPING: Final = 2000  # bytes for the other fields of a versioned object
_MAX_CERTIFICATE_ID: Final = 100  # so that 50 fit, even if each character needs two escapes


@dataclass(frozen=True)
class ServerConverter:
    """Converts rows in Kilonova's schema, and reports each change.

    version: the service version of the Nova that will read them.
    limits: of the columns of a cell, by table.
    flavor_ids: the new id of each flavor that the export has renamed, by its row's id and its old id.
    """

    version: int
    limits: Mapping[str, Mapping[str, TextLimits]]
    flavor_ids: Mapping[tuple[int, str], str]
    report: Report

    def convert_rows(self, rows: Mapping[str, list[Row]]) -> dict[str, list[Row]]:
        """Return the rows of a server by table."""
        (instance,), extras = rows["instances"], rows["instance_extra"]
        server, system = instance["uuid"], instance["system_metadata"]
        if not instance["deleted"]:
            stored = self.limits["instance_system_metadata"]["value"]
            properties = {
                key.removeprefix(_IMAGE_PREFIX): stored.fit(str(value))[0]
                for key, value in system.items()
                if key.startswith(_IMAGE_PREFIX) and value is not None
            }
            refused = {_IMAGE_PREFIX + name for name in self._list_refused(server, properties)}
            system = {key: value for key, value in system.items() if key not in refused}
            if rows["share_mapping"] and self.version < _SHARES_VERSION:
                self._note(server, NO_SHARES)
        flavor = self._shrink_flavor(server, self._convert_flavor(server, instance["flavor"]))
        vifs = [_with_novas_device_type(vif) for vif in instance["network_info"]]
        return dict(rows) | {
            "instances": [instance | {"system_metadata": system, "flavor": flavor, "network_info": vifs}],
            "instance_extra": [extra | self._shrink_extra(server, extra) for extra in extras],
        }

    def convert_spec(self, server: str, spec: RequestSpec) -> RequestSpec:
        """Return a request spec from which Nova's can be built."""
        refused = self._list_refused(server, spec.image.properties)
        properties = {name: value for name, value in spec.image.properties.items() if name not in refused}
        flavor = msgspec.convert(self._convert_flavor(server, msgspec.to_builtins(spec.flavor)), type(spec.flavor))
        zone = spec.availability_zone and self.limits["instances"]["availability_zone"].fit(spec.availability_zone)[0]
        image = msgspec.structs.replace(spec.image, properties=properties)
        return msgspec.structs.replace(spec, flavor=flavor, image=image, availability_zone=zone)

    def has_valid_topology(self, server: str, spec: RequestSpec) -> bool:
        """Return whether a NUMA topology, or none, follows from the flavor and the image of a request spec."""
        try:
            build_guest_topology(
                spec.flavor.vcpus, spec.flavor.memory_mb, spec.flavor.extra_specs, spec.image.properties
            )
        except Invalid:
            self._note(server, NO_TOPOLOGY)
            return False
        return True

    def _note(self, server: str, what: str, detail: str = "") -> None:
        self.report.repairs.append(Repair(f"server {server}", what, detail))

    def _list_refused(self, server: str, properties: Mapping[str, Any]) -> set[str]:
        refused = set()
        for name, value in properties.items():
            if not _is_valid(name, value):
                self._note(server, INVALID_PROPERTY, name)
            elif self._is_newer(name, value):
                self._note(server, NEWER_SETTING, f"{name}={value}")
            else:
                continue
            refused.add(name)
        return refused

    def _is_newer(self, name: str, value: Any) -> bool:
        return name in _NEWER_VALUES and _NEWER_VALUES[name].get(str(value).lower(), 0) > self.version

    def _convert_flavor(self, server: str, flavor: Row) -> Row:
        specs = dict(flavor.get("extra_specs") or {})
        for name in [name for name, value in specs.items() if self._is_newer(name, value)]:
            self._note(server, NEWER_SETTING, f"{name}={specs.pop(name)}")
        flavorid = self.flavor_ids.get((flavor["id"], flavor["flavorid"]), flavor["flavorid"])
        return flavor | {"flavorid": flavorid, "extra_specs": specs}

    def _fits(self, column: str, document: Any) -> bool:
        """Return whether a document fits into a column of `instance_extra` also when Nova stores it again, in ASCII."""
        size = self.limits["instance_extra"][column].size
        return size is None or len(ascii_json.dumps(document)) + _WRAPPING <= size

    def _shrink_flavor(self, server: str, flavor: Row) -> Row:
        if self._fits("flavor", flavor):
            return flavor
        specs, lost = dict(flavor["extra_specs"]), ["description"] if flavor.get("description") else []
        flavor = flavor | {"description": None, "extra_specs": specs}
        by_importance = sorted(specs, key=lambda name: (not _is_read_by_hosts(name), len(specs[name]), name))
        while specs and not self._fits("flavor", flavor):
            lost.append(by_importance.pop())
            del specs[lost[-1]]
        self._note(server, LARGE_FLAVOR, ", ".join(lost))
        return flavor

    def _shrink_extra(self, server: str, extra: Row) -> Row:
        changed: Row = {}
        if not self._fits("keypairs", keys := json.loads(extra.get("keypairs") or "[]")):
            bare = [
                key | {"public_key": " ".join(key["public_key"].split()[:2])} for key in keys if key["type"] == "ssh"
            ]
            changed["keypairs"] = json.dump_str(bare if self._fits("keypairs", bare) else [])
            self._note(server, LARGE_KEY, ", ".join(key["name"] for key in keys))
        if not self._fits("trusted_certs", ids := json.loads(extra.get("trusted_certs") or "[]")):
            changed["trusted_certs"] = json.dump_str([text[:_MAX_CERTIFICATE_ID] for text in ids])
            self._note(server, LONG_CERTIFICATES)
        return changed


def _with_novas_device_type(vif: Row) -> Row:
    if not (request := vif.get("pci_request")):
        return vif
    specs = [spec | {"dev_type": "vdpa"} if spec.get("dev_type") == "type-VDPA" else spec for spec in request["specs"]]
    return vif | {"pci_request": request | {"specs": specs}}


def _is_read_by_hosts(extra_spec: str) -> bool:
    return extra_spec.startswith(("hw", "os:", "quota:", "pci_passthrough:", "resources", "trait", "accel:"))


def _is_valid(name: str, value: Any) -> bool:
    if name.startswith(_CELL_PROPERTIES) and name.partition(".")[2].isdecimal():
        name = name.partition(".")[0] + ".0"
    elif name not in image_properties.KNOWN_PROPERTIES and name not in (
        *_INTEGER_FIELDS,
        image_properties.ADAPTER_TYPE,
    ):
        return True
    try:
        if name in _INTEGER_FIELDS:
            int(value)
        _check_property(name, str(value) if value is not None else None)
    except (Invalid, ValueError, TypeError):
        return False
    return True


@lru_cache(maxsize=1024)
def _check_property(name: str, value: str | None) -> None:
    image_properties.check({name: value})
