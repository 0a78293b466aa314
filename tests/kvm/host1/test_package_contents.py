"""The files of the Debian package. These tests need no host, only the package that is built with the hosts' image."""

import json
import re
import subprocess

import pytest
from packaging.requirements import Requirement

from tests.kvm.packages import PACKAGE
from tools.debian_package import list_requirements
from tools.distribution import ROOT
from tools.programs import run

pytestmark = pytest.mark.skipif(not PACKAGE.exists(), reason="This needs the package of make test-kvm")
IMPORTS = """import MySQLdb, castellan.key_manager, cursive.signature_utils, numpy
import opentelemetry.exporter.otlp.proto.http.trace_exporter, oslo_messaging, psycopg, pymysql, vif_plug_ovs.ovs
from oslo_service import backend
backend.init_backend(backend.BackendType.THREADING)
import os_brick.initiator.connector"""


@pytest.fixture(autouse=True)
def _markers_and_leftovers():
    """Replace the fixture that needs the cloud."""


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    run(folder := tmp_path_factory.mktemp("package"), "dpkg-deb", "--extract", PACKAGE, folder)
    return folder


def test_lintian_finds_nothing():
    run(ROOT, "lintian", "--allow-root", "--fail-on=error,warning", PACKAGE)


def test_it_and_its_bill_of_materials_have_the_locked_packages_for_this_python(tree):
    (bill,) = PACKAGE.parent.glob("dist/kilonova_*.cdx.json")
    listed = {row["purl"] for row in json.loads(bill.read_text())["components"] if row["purl"].startswith("pkg:pypi")}
    locked = [Requirement(entry.partition(" \\")[0]) for entry in list_requirements(ROOT)]
    debian = {"python_full_version": "3.11.2"}
    needed = [one for one in locked if one.marker is None or one.marker.evaluate(debian)]
    assert listed >= {f"pkg:pypi/{one.name}@{str(one.specifier)[2:]}" for one in needed}  # setuptools bundles more
    assert len(list(tree.glob("opt/kilonova/lib/*/site-packages/*.dist-info"))) == len(["kilonova", *needed])


def test_the_library_of_each_extra_can_be_imported(tree):
    run(tree, tree / "opt/kilonova/bin/python", "-IB", "-c", IMPORTS)


def test_no_file_names_a_folder_of_the_build(tree):
    pattern = rf"/unpacked/kilonova-|/pip-(install|wheel|req-build)-|/built/kilonova-|{re.escape(str(ROOT))}/\.venv"
    assert subprocess.run(["grep", "-rlE", pattern, tree], capture_output=True, text=True).stdout == ""
    assert list(tree.rglob("direct_url.json")) == list(tree.rglob("pip.conf")) == []
    assert (tree / "opt/kilonova/bin/privsep-helper").read_text().startswith("#!/opt/kilonova/bin/python\n")


def test_each_path_has_kilonovas_name_so_that_none_is_novas_and_none_gives_privileges(tree):
    files = [str(path.relative_to(tree)) for path in tree.rglob("*") if not path.is_dir()]
    assert [name for name in files if "kilonova" not in name or name.startswith("etc/sudoers")] == []
    assert [name for name in files if name.startswith("usr/bin/")] == ["usr/bin/kilonova"]
