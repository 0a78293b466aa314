"""Opens the two deployments that the commands of a takeover work on, from their configuration files."""

from __future__ import annotations

import argparse
import logging
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

from kilonova.cmd.support import database_actions, table_output
from kilonova.cmd.support.service_process import BadConfiguration

if TYPE_CHECKING:
    from kilonova.cells.cell_databases import Cells
    from kilonova.clients.images import Images
    from kilonova.takeover.formats.interfaces import NeutronCache
    from kilonova.takeover.importing.neighbours import Neighbours


def add_files(parser: argparse.ArgumentParser, name: str, what: str, *, required: bool = True) -> None:
    """Add an option for a deployment's configuration files."""
    text = f"configuration file of {what}; repeatable"
    parser.add_argument(name, type=Path, action="append", default=[], required=required, metavar="FILE", help=text)


def add_report_options(parser: argparse.ArgumentParser, dry_run: str) -> None:
    """Add --dry-run with its help text, and --format."""
    parser.add_argument("--dry-run", action="store_true", help=dry_run)
    table_output.add_format_option(parser)


def load(files: Sequence[Path], application: str = "compute") -> Any:
    """Load configuration files. Raises ConfigError."""
    from kilonova.conf.load import load as read

    logging.getLogger().addHandler(logging.NullHandler())  # the commands report problems themselves
    return read(files, application=application, warn=False)


def get_api_url(conf: Any) -> str:
    """Return the URL of Kilonova's API database. Raises BadConfiguration."""
    if not conf.api_database.connection:
        raise BadConfiguration(f"{conf.config_file[-1]} names no API database: use the file of Kilonova's controller.")
    return str(conf.api_database.connection)


@contextmanager
def open_kilonova(conf: Any) -> Iterator[Cells]:
    """Open Kilonova's API database and cells. Raises BadConfiguration, and the errors of databases and schemas."""
    from kilonova.conf import database_urls
    from kilonova.db.schema_sync import require_api
    from kilonova.sql import connectivity
    from kilonova.sql.migrate import DatabaseOfOpenStack

    get_api_url(conf)
    api = database_urls.open_database(conf, "api_database")
    try:
        with connectivity.translate_errors(api):
            require_api(api)
            with database_actions.open_cells(conf, api) as cells:
                yield cells
    except DatabaseOfOpenStack as error:
        raise BadConfiguration(
            f"{conf.config_file[-1]} names a database of Nova, where Kilonova's is expected. Give Kilonova's file to"
            " --into for `import nova` and `import compare`, and to --config-file for the other commands."
        ) from error
    finally:
        api.dispose()


def open_copy(conf: Any) -> AbstractContextManager[Cells]:
    """Like `open_kilonova`, for a step that follows the first pass: without tables, the error names that pass."""
    from kilonova.takeover import target
    from kilonova.takeover.importing import cell_creation

    if not cell_creation.has_tables(get_api_url(conf)):
        raise BadConfiguration(target.NO_COPY)
    return open_kilonova(conf)


def connect_neutron(conf: Any) -> NeutronCache:
    """Return Neutron as Kilonova's service user sees it. Raises CredentialsUnusable."""
    from kilonova.clients.network import HttpNetwork
    from kilonova.takeover.formats.interfaces import NeutronCache
    from kilonova.wiring.service_users import ServiceUsers

    return NeutronCache(HttpNetwork(ServiceUsers(conf).create_client("neutron")))


def connect_images(conf: Any) -> Images:
    """Return Glance as Kilonova's service user sees it. Raises CredentialsUnusable."""
    from kilonova.clients.images import HttpImages
    from kilonova.wiring.service_users import ServiceUsers

    return HttpImages(ServiceUsers(conf).create_client("glance"))


def connect_neighbours(conf: Any) -> Neighbours:
    """Return Neutron, Cinder and Placement as Kilonova's service users see them. Raises CredentialsUnusable."""
    from kilonova.clients.placement import HttpPlacement
    from kilonova.clients.volumes import HttpVolumes
    from kilonova.takeover.importing.neighbours import CinderCache, Neighbours
    from kilonova.wiring.service_users import ServiceUsers

    users = ServiceUsers(conf)
    cinder, placement = HttpVolumes(users.create_client("cinder")), HttpPlacement(users.create_client("placement"))
    return Neighbours(connect_neutron(conf), CinderCache(cinder), placement)


def add_placement_option(parser: argparse.ArgumentParser, what: str) -> None:
    """Add --placement and --keep-placement."""
    choice = parser.add_mutually_exclusive_group()
    text = f"also {what} Placement; the files name the database to read, and the one to fill"
    choice.add_argument("--placement", nargs=2, type=Path, metavar=("FROM_FILE", "INTO_FILE"), help=text)
    text = "go on using the Placement that runs now, although an import has copied it"
    choice.add_argument("--keep-placement", action="store_true", help=text)


def require_placement_choice(arguments: argparse.Namespace, cells: Cells) -> None:
    """Raise BadConfiguration if Placement was imported, and the command line does not say what becomes of it."""
    from kilonova.takeover import records

    if records.read_fact(cells.api, records.PLACEMENT) and not (arguments.placement or arguments.keep_placement):
        raise BadConfiguration(
            "An import has copied Placement, and its other database is outdated. Add --placement FROM_FILE INTO_FILE,"
            " or --keep-placement to go on using the Placement that runs now."
        )


def get_placement_urls(files: Sequence[Path]) -> tuple[str, str]:
    """Return the URLs of the databases in the two files of --placement. Raises BadConfiguration."""
    urls = [load([file], "placement").placement_database.connection for file in files]
    if not all(urls):
        raise BadConfiguration(f"{files[bool(urls[0])]} has no [placement_database] connection.")
    return urls[0], urls[1]
