"""`kilonova placement`: runs Placement as a separate process, or runs an action on its database."""

from __future__ import annotations

import argparse
import importlib
import os
import shlex
import sys
from pathlib import Path
from typing import Any, Final

from kilonova.cmd.operate import db
from kilonova.cmd.support import config_options, service_process, state_dir, table_output
from kilonova.conf.errors import ConfigError
from kilonova.core.errors import KilonovaError, NotFound

FILES: Final = (config_options.DEFAULT_FILE, config_options.DEFAULT_FILE.with_name("placement.conf"))
EXIT_FAILED: Final = 2
"""Exit code of an action that could not finish."""
_EXIT_NOVA_FAILED: Final = 255

ACTIONS: Final = {
    "db": "create or upgrade Placement's tables",
    "status": "check whether the database is ready for an upgrade",
    "audit": "check for inconsistencies; exit with 1 if there are any",
    "heal": "check for inconsistencies, and repair them where possible",
    "import": "copy the database of an OpenStack Placement",
}
"""Actions with their help texts. Their modules are `kilonova.cmd.operate.placement_<action>`."""


class PlacementDatabaseNotFound(NotFound):
    code = "no_cloud_there"
    message = (
        "There is no Placement database in {path}: name the configuration with --config-file or a cloud with"
        " --state-dir, or create the database with `kilonova placement db sync`."
    )


def configure(parser: argparse.ArgumentParser) -> None:
    """Add the options and actions."""
    service_process.add_options(parser, port=8778)
    parser.set_defaults(wait=0.0)
    actions = parser.add_subparsers(dest="action", metavar="ACTION")
    for name, text in ACTIONS.items():
        child = actions.add_parser(name, help=text, description=text[0].upper() + text[1:] + ".")
        if name == "db":
            _configure_db(child)
            continue
        config_options.add_options(child, inner=True)
        table_output.add_format_option(child)
        text = "use the database and clouds.yaml in this state directory of `kilonova up`"
        child.add_argument("--state-dir", type=Path, metavar="DIR", help=text)
        _import_action(name).configure(child, **({"fix": name == "heal"} if name in ("audit", "heal") else {}))


def run(arguments: argparse.Namespace) -> int:
    """Run the chosen database action or, without one, the Placement service until a signal stops it."""
    if arguments.action is not None:
        return run_action(arguments)
    from kilonova.wiring import placement

    return service_process.run(
        "placement", arguments, lambda conf: placement.create_placement_service(conf, arguments.host, arguments.port)
    )


def run_action(arguments: argparse.Namespace) -> int:
    """Run an action on Placement's database and return its exit code, which is 2 if it cannot finish."""
    if arguments.action == "db":
        words = {"action": arguments.db_action, "kinds": ["placement"], "config_file": _list_config_files(arguments)}
        return db.run(argparse.Namespace(**{**vars(arguments), **words, "inner_config_file": []}))
    as_nova = getattr(arguments, "exit_codes", "kilonova") != "kilonova"
    action = _import_action(arguments.action)
    try:
        conf = _load_conf(arguments)
        creates = arguments.action == "import" and arguments.state_dir is None
        has_database = creates or conf.placement_database.connection or Path(conf.state_path, "placement.db").exists()
        missing = None if has_database else PlacementDatabaseNotFound(path=conf.state_path)
        if arguments.action in ("audit", "heal"):  # they also work through the API of another Placement
            return int(action.run(arguments, conf, _load_conf(arguments, "compute"), missing))
        if missing is not None:
            raise missing
        return int(action.run(arguments, conf))
    except (KilonovaError, ConfigError) as error:
        print(f"kilonova: {error}", file=sys.stderr)
        return _EXIT_NOVA_FAILED if as_nova else EXIT_FAILED


def _configure_db(parser: argparse.ArgumentParser) -> None:
    inner = parser.add_subparsers(dest="db_action", metavar="ACTION", required=True)
    for name, text in db.ACTIONS.items():
        child = inner.add_parser(name, help=text, description=text[0].upper() + text[1:] + ".")
        config_options.add_options(child, inner=True)
        if name == "version":
            table_output.add_format_option(child)


def _load_conf(arguments: argparse.Namespace, application: str = "placement") -> Any:
    """Load the configuration files, or those of the cloud in a state directory. Raises ConfigError."""
    from kilonova.conf.load import load

    files, overrides = _list_config_files(arguments), {}
    given = _list_given_config_files(arguments)
    prefers_cloud = arguments.state_dir is None and not given and (not files or os.environ.get(state_dir.VARIABLE))
    if prefers_cloud and (state_dir.get_default_path() / "state.json").exists():
        arguments.state_dir = state_dir.get_default_path()
    if arguments.state_dir is not None:
        path = state_dir.get_path(arguments)
        running = shlex.split((state_dir.read_process_info(path) or {}).get("config_options", ""))
        files, overrides = given or [Path(name) for name in running[1::2]], {"state_path": str(path / "databases")}
    conf = load(files, overrides, application=application, warn=False)
    config_options.warn_of_unknown_options(arguments, conf)
    return conf


def _list_config_files(arguments: argparse.Namespace) -> list[Path]:
    """Return the configuration files given on the command line, or else the default files that exist."""
    return _list_given_config_files(arguments) or [path for path in FILES if config_options.may_exist(path)]


def _list_given_config_files(arguments: argparse.Namespace) -> list[Path]:
    return [*arguments.config_file, *getattr(arguments, "inner_config_file", ())]


def _import_action(action: str) -> Any:
    name = "audit" if action == "heal" else action
    return importlib.import_module(f"kilonova.cmd.operate.placement_{name}")
