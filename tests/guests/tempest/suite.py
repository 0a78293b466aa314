"""Configures tempest for a cloud with QEMU guests, and runs it by `kilonova inside`."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterable, Iterator
from configparser import RawConfigParser
from pathlib import Path
from typing import Any, Final

from kilonova.tiny_image import build
from tests.guests.cloud import GuestCloud
from tests.suites.environment import guarded
from tests.suites.tempest.__main__ import PROGRAMS
from tests.suites.tempest.cloud import write_settings

SCENARIOS: Final = (
    "server_basic_ops", "minimum_basic", "network_basic_ops", "security_groups_basic_ops", "server_advanced_ops",
    "snapshot_pattern", "stamp_pattern", "shelve_instance", "volume_boot_pattern",
)  # fmt: skip
FIXED: Final = "10.100.0.0/16"
PUBLIC: Final = "172.24.4.0/24"
"""Some scenarios connect from a guest to a floating IP, and a guest cannot reach one in 127.0.0.0/8."""


def modules() -> list[str]:
    """The scenarios, the API tests that log in, then the other API tests."""
    (top,) = PROGRAMS.parent.glob("lib/python3*/site-packages")
    files = [top / f"tempest/scenario/test_{name}.py" for name in SCENARIOS]
    files += sorted(
        top.glob("tempest/api/compute/**/test_*.py"),
        key=lambda file: (not re.search("validatable|run_validation", file.read_text()), file),
    )
    return [".".join(file.relative_to(top).with_suffix("").parts) for file in files]


def configure(cloud: GuestCloud, folder: Path) -> None:
    """Add the second image that tempest needs, and write tempest.conf."""
    cloud.kilonova("image", "tiny", "--name=other")
    write_settings(folder, cloud.admin, cloud.url, cloud.control_plane.password("admin"), cloud.image)
    settings = RawConfigParser()
    settings.read(folder / "tempest.conf")
    settings.read_string(
        Path(__file__).with_name("tempest.conf").read_text().format(fixed=FIXED, image_file=build.get_cache_path())
    )
    with (folder / "tempest.conf").open("w") as file:
        settings.write(file)


def run(cloud: GuestCloud, folder: Path, module: str, regex: str = "", left_out: Iterable[str] = ()) -> Iterator[Any]:
    """The results of a module's tests as they come, with `test`, `status`, `seconds` and `why`."""
    environment = guarded(TEMPEST_CONFIG_DIR=folder, OS_TEST_TIMEOUT="900", NETGUARD_ALLOW=f"{FIXED},{PUBLIC}")
    program = (PROGRAMS / "python", Path(__file__).with_name("run_module.py"))
    command = cloud.command("inside", *program, module, regex, *left_out)
    with subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.PIPE, text=True) as child:
        yield from (json.loads(line) for line in child.stdout or () if line.startswith('{"test"'))
    assert child.returncode == 0, f"{module} ended with {child.returncode}"
