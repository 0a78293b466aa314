"""The bills of materials list what their artifacts contain."""

import io
import json
import re
import tarfile

from tools.distribution import ROOT
from tools.sbom import build_sbom, list_in_images, list_locked


def pack(files):
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as archive:
        for name, data in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return buffer.getvalue()


def build_status(**states):
    entries = (f"Package: {name}\nStatus: {state}\nVersion: 1:2+b1\n\n" for name, state in states.items())
    return {"var/lib/dpkg/status": "".join(entries).encode()}


def test_that_of_the_wheel_lists_each_locked_package_and_each_browser_library():
    components = build_sbom(ROOT, "1.0.0", 0, list_locked(ROOT))["components"]
    registries = [component["purl"].partition("/")[0] for component in components]
    locked = re.findall(r"^\w", (ROOT / "requirements/runtime.lock").read_text(), re.MULTILINE)
    assert registries.count("pkg:pypi") == len(locked)
    assert registries.count("pkg:npm") == len(list(ROOT.glob("kilonova/*/browser/vendor/*/")))
    licences = {component["name"]: component["licenses"] for component in components}
    assert licences["@xterm/xterm"] == licences["alembic"] == [{"expression": "MIT"}]


def test_that_of_the_images_lists_once_what_the_last_layer_of_any_image_has(tmp_path):
    installed, removed = "install ok installed", "deinstall ok config-files"
    layers = {
        "base.tar": build_status(bash=installed, gcc=installed),
        "python.tar": build_status(bash=installed, gcc=removed)
        | {
            "opt/oslo_log-8.dist-info/METADATA": b"Name: oslo.log\nVersion: 8\nLicense-Expression: Apache-2.0\n",
            "opt/kilonova-1.dist-info/METADATA": b"Name: kilonova\nVersion: 1\n",
        },
        "compute.tar": build_status(bash=installed, qemu=installed),
    }
    manifest = json.dumps([{"Layers": list(layers)[:2]}, {"Layers": list(layers)}]).encode()
    archive = tmp_path / "images.tar"
    archive.write_bytes(pack({name: pack(files) for name, files in layers.items()} | {"manifest.json": manifest}))
    assert [(component["purl"], component["licenses"]) for component in list_in_images(archive)] == [
        ("pkg:deb/debian/bash@1:2%2Bb1", []),
        ("pkg:deb/debian/qemu@1:2%2Bb1", []),
        ("pkg:pypi/oslo-log@8", [{"expression": "Apache-2.0"}]),
    ]
