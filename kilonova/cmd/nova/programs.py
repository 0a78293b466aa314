"""The entry point of the scripts that `kilonova nova-commands` creates. They outlive upgrades, so its name is fixed."""

from __future__ import annotations

import sys
from typing import Final, NoReturn

from kilonova.cmd.nova import services
from kilonova.core import stack_dump

NAMES: Final = ("nova-manage", "nova-status", *services.PROGRAMS)


def script(name: str) -> NoReturn:
    """Run one of `NAMES` with the arguments of the process, and exit with its exit code."""
    stack_dump.install()
    if name == "nova-manage":
        from kilonova.cmd import nova_manage

        sys.exit(nova_manage.run(sys.argv[1:]))
    if name == "nova-status":
        from kilonova.cmd.nova import status

        sys.exit(status.run(sys.argv[1:]))
    sys.exit(services.run(name, sys.argv[1:]))
