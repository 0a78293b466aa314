"""Builds the images of `make test-kolla` in build/kolla/storage, where the hosts find them.

The tag `current` is the working tree. `next` stands for a later release: each of its databases has one more revision.
The images in `openstack.kolla` stand for kolla's own.
"""

import shutil
import tempfile
import zipfile
from pathlib import Path

from kilonova.sql.migrate import list_revisions
from tools import distribution, kolla_images
from tools.distribution import ROOT
from tools.migration import DATABASES

STORAGE = ROOT / "build/kolla/storage"
NEW_COLUMN = "from_next_release"
TABLES = {"api": "instance_mappings", "cell": "instances", "placement": "allocations"}
OPENSTACK_USERS = {"nova-api": "root", "placement-api": "root"} | dict.fromkeys(
    ("nova-conductor", "nova-scheduler", "nova-novncproxy", "nova-compute"), "nova"
)
REVISION = """import sqlalchemy as sa
from alembic import op

revision, down_revision = "{new}", "{old}"


def upgrade():
    op.add_column("{table}", sa.Column("{column}", sa.Integer))
"""


def add_revisions(wheel):
    with zipfile.ZipFile(wheel, "a") as archive:
        for kind, table in TABLES.items():
            old = list_revisions(DATABASES[kind])[-1]
            new = f"{int(old) + 1:04d}"
            text = REVISION.format(new=new, old=old, table=table, column=NEW_COLUMN)
            name = f"{DATABASES[kind].replace('.', '/')}/versions/{new}_next.py"
            archive.writestr(zipfile.ZipInfo(name), text)


def format_name(name):
    return f"localhost/openstack.kolla/{name}:test"


def build_openstack(builder, context):
    pip = kolla_images.list_pip_options()
    builder.build_image(context, "nova-venv", *pip, f"--tag={format_name('nova-venv')}")  # or it would be pruned
    for name, user in OPENSTACK_USERS.items():
        values = (f"PROJECT={name.partition('-')[0]}", f"NAME={name}", f"RUN_AS={user}")
        options = (*pip, *(f"--build-arg={value}" for value in values), f"--tag={format_name(name)}")
        builder.build_image(context, "openstack-service", *options)
    builder.podman("tag", kolla_images.format_name("nova-ssh", "current"), format_name("nova-ssh"))


def build(folder):
    wheel = next(file for file in distribution.build(ROOT, folder) if file.suffix == ".whl")
    with kolla_images.open_builder(STORAGE) as builder:
        builder.build(ROOT, wheel, "current", "base", "build")
        add_revisions(wheel)
        builder.build(ROOT, wheel, "next")
        context = folder / "helpers"
        context.mkdir()
        for name in ("Containerfile", "qemu-hook"):
            shutil.copy(Path(__file__).with_name(name), context)
        shutil.copy(ROOT / "tests/openstack/setup/qemu-system-x86_64", context)
        shutil.copy(ROOT / "requirements/nova.lock", context)
        for name in ("kolla-toolbox", "nova-libvirt"):
            builder.build_image(
                context, name, f"--tag={format_name(name)}", f"--build-arg=VENV={ROOT}/.venv-kolla-ansible"
            )
        build_openstack(builder, context)
        builder.podman("image", "prune", "--force")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as name:
        build(Path(name))
