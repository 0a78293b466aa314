"""Reads devices and `[pci]` values as JSON from standard input, and prints what Nova's own parser makes of them."""

import json
import sys
from unittest.mock import patch

import nova.conf
from nova.compute import pci_placement_translator as placement
from nova.pci import request, utils, whitelist

CONF = nova.conf.CONF


def select(text, devices):
    """Return the addresses of the devices that a device_spec selects, with their resource class and traits."""
    specs = whitelist.Whitelist([text])
    found = {device["address"]: (device, specs.device_assignable(device)) for device in devices}
    return {
        address: [
            placement.get_resource_class(spec.tags.get("resource_class"), device["vendor_id"], device["product_id"]),
            sorted(placement.get_traits(spec.tags.get("traits", ""))),
        ]
        for address, (device, spec) in found.items()
        if spec is not None
    }


def read_aliases(texts, in_placement):
    """Return each alias's NUMA policy and alternatives."""
    CONF.set_override("alias", texts, "pci")
    CONF.set_override("pci_in_placement", in_placement, "filter_scheduler")
    request.get_alias_from_config.cache_clear()
    return request.get_alias_from_config()


def attempt(function, *arguments):
    """Return the function's result, or None if Nova would not start."""
    try:
        return function(*arguments)
    except Exception:
        return None


def main():
    given = json.load(sys.stdin)
    devices = [device | {"parent_addr": device.get("parent")} for device in given["devices"]]
    cards = {device["parent_addr"] for device in devices}
    names = {row["devname"]: (row["address"], row["address"] in cards) for row in devices if "devname" in row}
    with (  # these two read /sys
        patch.object(utils, "is_physical_function", lambda *parts: utils.get_pci_address(*parts) in cards),
        patch.object(utils, "get_function_by_ifname", lambda name: names.get(name, (None, False))),
    ):
        specs = [attempt(select, text, devices) for text in given["specs"]]
    json.dump({"specs": specs, "aliases": [attempt(read_aliases, *case) for case in given["aliases"]]}, sys.stdout)


if __name__ == "__main__":
    main()
