"""The Debian package that tests/openstack/setup/kvm-image has built, and a later version of it."""

import re
import subprocess

from kilonova import __version__
from kilonova.placement.store.db_sync import REVISIONS
from kilonova.sql.migrate import list_revisions
from tools.distribution import ROOT

PACKAGE = ROOT / "build/kvm-host/kilonova.deb"
NEXT_VERSION = re.sub(r"\d+$", lambda patch: str(int(patch[0]) + 1), __version__)
NEXT_REVISION = f"{int(list_revisions(REVISIONS)[-1]) + 1:04}"
_MIGRATION = f'''revision, down_revision = "{NEXT_REVISION}", "{list_revisions(REVISIONS)[-1]}"
def upgrade(): pass
'''


def build_next_version(folder):
    """Return a package with the next version, a new revision of Placement's schema, and a new AppArmor rule."""
    tree, package = folder / "tree", folder / "next.deb"
    subprocess.run(["dpkg-deb", "--raw-extract", PACKAGE, tree], check=True)
    (code,) = tree.glob("opt/kilonova/lib/*/site-packages/kilonova")
    for file in (tree / "DEBIAN/control", code / "__init__.py"):
        file.write_text(file.read_text().replace(__version__, NEXT_VERSION))
    (code / f"placement/store/migrations/versions/{NEXT_REVISION}_next.py").write_text(_MIGRATION)
    with (tree / "etc/apparmor.d/local/kilonova-virt-aa-helper").open("a") as rules:
        rules.write("/srv/next/_base/* r,\n")
    (tree / "DEBIAN/md5sums").unlink()
    subprocess.run(["dpkg-deb", "--build", "-Zzstd", "-z1", tree, package], check=True, stdout=subprocess.DEVNULL)
    return package
