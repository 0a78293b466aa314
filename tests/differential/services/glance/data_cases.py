"""The data of images: upload, format checks, download, import and deactivation."""

import struct

from kilonova.embedded.images.placeholders import BUILDERS, build_empty_qcow2
from tests.differential.services.glance.resources import BYTES, DATA, MISSING, create_image, patch

_SIZE = 5 << 30
_DIRECT = {"method": {"name": "glance-direct"}}


def _upload(run, data, **fields):
    image = create_image(run.member, **fields)
    run.member.put(f"{image}/file", data, BYTES)
    run.member.get(image)


def _build_boot_sector(partition=b""):
    return (bytes(446) + partition).ljust(510, b"\0") + b"\x55\xaa" + bytes(512)


def case_upload(run):
    image = create_image(run.member, disk_format=None, container_format=None, visibility="community")
    for name, value in (("disk_format", "raw"), ("container_format", "bare")):
        run.member.put(f"{image}/file", DATA, BYTES)
        patch(run.member, image, "replace", f"/{name}", value)
    run.member.get(f"{image}/file")
    for client, path in ((run.reader, image), (run.other, image), (run.member, f"/images/{MISSING}")):
        client.put(f"{path}/file", DATA, BYTES)
    for headers in (
        *({"Content-Type": kind} for kind in ("application/json", "text/plain")),
        *(BYTES | {"X-OpenStack-Image-Size": size} for size in ("x", "9", "11")),
        BYTES | {"X-Image-Meta-Store": "missing"},
        BYTES | {"X-OpenStack-Image-Size": "10"},
        BYTES,
    ):
        run.member.put(f"{image}/file", DATA, headers)
        run.member.get(image)
    _upload(run, b"")
    signature = {"img_signature": "c2ln", "img_signature_hash_method": "SHA-256", "img_signature_key_type": "RSA-PSS"}
    _upload(run, DATA, **signature)


def case_formats(run):
    for disk_format, build in BUILDERS.items():
        _upload(run, build(_SIZE), disk_format=disk_format)
    qcow2, iso = (
        build_empty_qcow2(_SIZE),
        bytes(32768) + b"\1CD001".ljust(80, b"\0") + b"\x20".ljust(48, b"\0") + b"\0\10",
    )
    for disk_format in ("raw", "vmdk", "iso", "ami"):
        _upload(run, qcow2, disk_format=disk_format)
    for disk_format in ("qcow2", "vhd", "iso", "aki"):
        _upload(run, DATA, disk_format=disk_format)
    for disk_format in ("iso", "raw"):
        _upload(run, iso.ljust(65536, b"\0"), disk_format=disk_format)
    for data in (DATA, qcow2):
        _upload(run, data, disk_format="qcow2", container_format="ovf")
    _upload(run, b"", disk_format="qcow2")


def case_unsafe_data(run):
    qcow2 = build_empty_qcow2(_SIZE)
    with_backing_file = qcow2[:8] + struct.pack(">QI", 512, 1) + qcow2[20:]
    with_data_file = qcow2[:7] + b"\3" + qcow2[8:72] + struct.pack(">Q", 4) + qcow2[80:]
    for data, disk_format in (
        (with_backing_file, "qcow2"),
        (with_backing_file, "raw"),
        (with_data_file, "qcow2"),
        (qcow2[:40], "qcow2"),
        (BUILDERS["vmdk"](_SIZE).replace(b"monolithicSparse", b"monolithicFlat  "), "vmdk"),
        (_build_boot_sector(), "raw"),
        (_build_boot_sector(), "aki"),
        *((_build_boot_sector(struct.pack("<B3xB3xII", 0x80, 0x83, 1, 1)), name) for name in ("raw", "ami", "qcow2")),
    ):
        _upload(run, data, disk_format=disk_format)


def case_download(run):
    image = create_image(run.member, DATA)
    for byte_range in ("2-4", "0-0", "7-", "-3", "-30", "5-30", "10-12", "4-2", "x", "0-1,3-4"):
        run.member.get(f"{image}/file", headers={"Range": f"bytes={byte_range}"})
    run.member.get(f"{image}/file?prefer=missing")
    run.member.get(f"/images/{MISSING}/file")


def case_deactivation(run):
    image, queued = create_image(run.member, DATA, visibility="community"), create_image(run.member)
    for action in ("reactivate", "deactivate"):
        for client, path in ((run.reader, image), (run.other, image), (run.member, queued), (run.member, image)):
            client.post(f"{path}/actions/{action}")
    run.member.post(f"{image}/actions/deactivate")
    run.member.post(f"/images/{MISSING}/actions/deactivate")
    for client in (run.member, run.other, run.admin):
        client.get(f"{image}/file")
    patch(run.member, image, "add", "/k", "v")
    run.member.put(f"{image}/file", DATA, BYTES)
    run.member.post(f"{image}/actions/reactivate")
    run.other.get(f"{image}/file")


def case_import(run):
    image = create_image(run.member, disk_format=None, visibility="community")
    run.member.get("/info/import")
    run.member.post(f"{image}/import", _DIRECT)
    run.member.put(f"{image}/stage", DATA, {"Content-Type": "text/plain"})
    for client in (run.reader, run.other, run.member, run.member):
        client.put(f"{image}/stage", DATA, BYTES)
    run.member.get(image)
    run.member.get(f"{image}/file")
    run.member.put(f"{image}/file", DATA, BYTES)
    run.member.post(f"{image}/import", _DIRECT)
    patch(run.member, image, "replace", "/disk_format", "raw")
    image = create_image(run.member, disk_format="qcow2", visibility="community")
    run.member.put(f"{image}/stage", build_empty_qcow2(_SIZE), BYTES)
    run.member.get(image)
    for body in (
        *({}, {"method": {}}, {"method": {"name": "x"}}, {"method": {"name": "glance-download"}}),
        *(_DIRECT | {name: value} for name in ("all_stores", "all_stores_must_succeed") for value in ("true", None)),
        _DIRECT | {"stores": ["missing"]},
        _DIRECT | {"stores": ["missing"], "all_stores": True},
    ):
        run.member.post(f"{image}/import", body)
    run.member.post(f"{image}/import", _DIRECT, {"X-Image-Meta-Store": "missing"})
    for client in (run.reader, run.other, run.member):
        client.post(f"{image}/import", _DIRECT | {"all_stores": True, "other": 1})
    run.member.wait(image, lambda found: found.body["status"] == "active" and "os_glance_import_task" not in found.body)
    run.member.post(f"{image}/import", _DIRECT)
    run.member.put(f"{image}/stage", DATA, BYTES)


def case_import_of_another_format(run):
    image = create_image(run.member, disk_format="qcow2")
    run.member.put(f"{image}/stage", DATA, BYTES)
    run.member.post(f"{image}/import", _DIRECT)
    run.member.wait(image, lambda found: found.body["status"] == "queued" or found.body.get("os_glance_failed_import"))
