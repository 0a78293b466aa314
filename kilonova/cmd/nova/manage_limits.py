"""`nova-manage limits`: copies quotas to Keystone's unified limits."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from kilonova.cmd.support.config_options import print_notice
from kilonova.cmd.support.database_actions import Action, build_flag, open_cells
from kilonova.core.escaping import to_printable

if TYPE_CHECKING:
    from kilonova.operate.limits_migration import KeystoneLimits
    from kilonova.sql.engine import Database


def _migrate(arguments: argparse.Namespace, conf: Any, api: Database) -> int:
    """Create the missing limits. Return 3 if flavors use resource classes that have no registered limit."""
    from kilonova.operate import limits_migration
    from kilonova.wiring.service_users import ServiceUsers

    if arguments.verbose and arguments.quiet:
        print_notice("nova-manage: --verbose and --quiet cannot be combined.")
        return 1
    keystone = limits_migration.KeystoneLimits(ServiceUsers(conf).create_client("keystone"), arguments.region_id)
    project = arguments.project_id
    _copy(arguments, keystone, None, limits_migration.read_defaults(conf, api))
    if project:
        _copy(arguments, keystone, project, limits_migration.read_project(api, project))
    with open_cells(conf, api) as cells:
        with_servers = not arguments.no_embedded_flavor_scan
        used, invalid = limits_migration.list_used_classes(cells, project, with_servers=with_servers)
    missing = sorted(used - keystone.read(None).keys())
    if not arguments.quiet:
        for name in sorted(invalid):
            print_notice(f"The flavor {to_printable(name)} was skipped, because its extra specs are invalid.")
        text = f"Flavors use these resources, which have no registered limit: {', '.join(missing)}"
        print(text if missing else "All resources that flavors use have a registered limit.")
    return 3 if missing else 0


def _copy(arguments: argparse.Namespace, keystone: KeystoneLimits, project: str | None, limits: dict[str, int]) -> None:
    existing = keystone.read(project)
    new = {name: limit for name, limit in limits.items() if name not in existing}
    if new and not arguments.dry_run:
        keystone.create(project, new)
    if arguments.verbose or (arguments.dry_run and not arguments.quiet):
        verb, owner = "Would create" if arguments.dry_run else "Created", f"project {project}" if project else "default"
        for name, limit in limits.items():
            print(f"{verb} {name} = {limit} ({owner})" if name in new else f"Kept {name} = {existing[name]} ({owner})")


ACTIONS: Final[Mapping[str, Action]] = {
    "migrate_to_unified_limits": Action("copy the default quotas, and those of one project, to Keystone", _migrate, (
        (("--project-id",), {"metavar": "ID", "help": "also copy the quotas of this project"}),
        (("--region-id",), {"metavar": "ID", "help": "the region of the new limits"}),
        build_flag("--verbose", "print each limit"), build_flag("--quiet", "print only errors"),
        build_flag("--dry-run", "show what would be created, and change nothing"),
        build_flag("--no-embedded-flavor-scan", "do not look for resource classes in the flavors of existing servers"),
    ), {"database_unreachable": 2}),
}  # fmt: skip
