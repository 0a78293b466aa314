"""Generated values of `[pci] device_spec` and `alias` mean the same as in Nova's own parser."""

from __future__ import annotations

import json
import random
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from kilonova.core.errors import Invalid
from kilonova.core.pci.devices import PciDevice, list_assignable, parse_specs
from kilonova.core.pci.placement import get_resource_class, parse_traits
from kilonova.core.pci.requests import parse_aliases

HERE = Path(__file__).parent
PYTHON = HERE.parents[2] / ".venv-interop/bin/python"
pytestmark = pytest.mark.skipif(not PYTHON.exists(), reason="Nova is not installed: make interop")

CARD = "0000:81:00.0"
DEVICES = (
    PciDevice("0000:08:00.0", "10de", "20b5"), PciDevice("0001:0a:1f.7", "0e11", "00b1", devname="plain"),
    PciDevice(CARD, "8086", "1572", "type-PF", devname="card"),
    PciDevice("0000:81:00.1", "8086", "154c", "type-VF", parent=CARD, devname="function"),
    PciDevice("0000:82:02.0", "8086", "154c", "type-VF", parent=CARD),
)  # fmt: skip
PARTS = {
    "domain": ("0000", "0000", "0", "00000000", "1", "*", "", "10000", ".*"),
    "bus": ("81", "81", "81", "8", "0A", " 82 ", "0x81", "*", "", "100", "8*", "8[12]", "("),
    "slot": ("00", "00", "0", "2", "1F", "*", "", "20", "0[0-2]"),
    "function": ("0", "0", "1", "07", "*", "", "8", "[1-7]"),
}
SPEC = {
    "vendor_id": ("8086", "8086", "10DE", "0x10de", "e11", "*", " 8086 ", "", "18086", "intel"),
    "product_id": ("154c", "1572", "b1", "20B5", "*", "*", "15*"),
    "devname": ("card", "plain", "function", "none", ""),
    "managed": ("yes", "Off", True, 0, None, "maybe"),
    "live_migratable": ("true", "n", "2"),
    "physical_network": ("physnet1", None),
    "resource_class": ("gpu", "PGPU", "vgpu", "custom_a", "a--b c", ""),
    "traits": ("gold", "CUSTOM_A,b-c", "HW_GPU_API_VULKAN,hw_gpu_api_dxva", ""),
    "label": ("any",),
}
ALIAS = {
    "device_type": ("type-PF", "type-VF", "type-PCI", "type-VDPA", "VF"),
    "numa_policy": ("legacy", "required", "socket", "preferred", "near"),
    "live_migratable": ("yes", "On", "0", "maybe"),
    "resource_class": ("gpu",),
    "traits": ("a,b",),
    "capability_type": ("pci", "usb"),
    "dev_type": ("type-PF",),
}


def choose(rng: random.Random, choices: dict[str, tuple[Any, ...]], share: float) -> dict[str, Any]:
    return {key: rng.choice(values) for key, values in choices.items() if rng.random() < share}


def generate_spec(rng: random.Random) -> dict[str, Any]:
    *front, function = choose(rng, PARTS, 1).values()
    text = ":".join(front[rng.choice((0, 0, 0, 1, 2)) :]) + rng.choice((f".{function}", f".{function}", ""))
    addresses = (text, text, text, f"0:{text}", choose(rng, PARTS, 0.8))
    return choose(rng, SPEC, 0.15) | choose(rng, {"address": addresses}, 0.8)


def generate_alias(rng: random.Random) -> str:
    ids = {"vendor_id": rng.choice(("8086", "8086", "10DE", "e11")), "product_id": "154c"} if rng.random() < 0.8 else {}
    return json.dumps({"name": rng.choice(("a", "a", " a ", "b", "")), **ids, **choose(rng, ALIAS, 0.2)})


def select(text: str) -> dict[str, Any]:
    return {
        row.device.address: [
            get_resource_class(row.tags, row.device.vendor_id, row.device.product_id),
            sorted(parse_traits(row.tags)),
        ]
        for row in list_assignable(DEVICES, parse_specs([text]))
    }


def read_aliases(texts: list[str], in_placement: bool) -> dict[str, Any]:
    aliases = parse_aliases(texts, in_placement=in_placement)
    return {name: [alias.numa_policy or "legacy", list(alias.specs)] for name, alias in aliases.items()}


def attempt(function: Callable[..., Any], *arguments: Any) -> Any:
    try:
        return function(*arguments)
    except Invalid:
        return None


def test_values_are_refused_or_understood_as_by_nova() -> None:
    rng = random.Random(1)
    specs = [json.dumps([generate_spec(rng) for _ in range(rng.choice((1, 1, 2)))]) for _ in range(20_000)]
    aliases = [([generate_alias(rng) for _ in range(rng.choice((1, 2)))], rng.random() < 0.5) for _ in range(2000)]
    given = msgspec.json.encode({"devices": DEVICES, "specs": specs, "aliases": aliases})
    nova = json.loads(subprocess.check_output([PYTHON, "-I", HERE / "pci_in_nova.py"], input=given))
    assert min(sum(map(bool, nova["specs"])), nova["specs"].count(None), sum(map(bool, nova["aliases"])) * 10) > 2000
    for text, expected in zip(specs, nova["specs"], strict=True):
        assert attempt(select, text) == expected, text
    for case, expected in zip(aliases, nova["aliases"], strict=True):
        found = attempt(read_aliases, *case)
        if expected is None and any(len(both) > 1 and "dev_type" not in both[0] for _, both in (found or {}).values()):
            continue  # Nova fails with a KeyError for alternatives without a device_type
        for _, alternatives in (expected or {}).values():
            for spec in alternatives:
                spec.pop("capability_type", None)  # it has one possible value
                spec |= {"vendor_id": spec["vendor_id"].lower()} if "vendor_id" in spec else {}
        assert found == expected, case
