"""`kilonova placement status`: checks Placement's database before an upgrade.

Exit codes are those of `placement-status upgrade check`: 0 for success, 1 for warnings, 2 for failures.
"""

from __future__ import annotations

import argparse
from typing import Any

from kilonova.cmd.support import table_output


def configure(parser: argparse.ArgumentParser) -> None:
    """Add nothing, because `placement status` has no options of its own."""


def run(arguments: argparse.Namespace, conf: Any) -> int:
    """Run the checks and print their results."""
    from kilonova.conf import database_urls
    from kilonova.operate.placement import status

    database = database_urls.open_database(conf, "placement_database")
    try:
        checks = status.run_checks(database, conf.placement.incomplete_consumer_project_id)
    finally:
        database.dispose()
    rows = [(check.name, check.result.name.capitalize(), check.details) for check in checks]
    table_output.show(("Check", "Result", "Details"), rows, arguments.format)
    return max(int(check.result) for check in checks)
