"""Settings of `kilonova up`, which runs a whole cloud in one process, in addition to those of `kilonova.conf`.

`cmd` reads them from the command line and the state directory; `wiring` builds the cloud from them.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import field
from pathlib import Path
from typing import TYPE_CHECKING

from kilonova.core import lazy_imports
from kilonova.core.data_classes import dataclass

with lazy_imports.postpone():
    from kilonova.core.ids import new_key, new_password

if TYPE_CHECKING:
    from kilonova.conf.cloud_file import CloudFile
    from kilonova.conf.twin import Twin

DEFAULT_HOST = "127.0.0.1"
DEFAULT_PORT = 8774
DEFAULT_HOSTS = 4
MAX_SEED = 2**53 - 1  # the largest number that every JSON parser reads exactly
LOG_FILE = "kilonova.log"
DEFAULT_REGION = "RegionOne"
DEFAULT_PRIVATE_CIDR = "10.0.0.0/16"
DEFAULT_PUBLIC_CIDR = "172.24.4.0/24"

SIMULATED, QEMU = "simulated", "qemu"
"""The kinds of guests. The constants below apply to QEMU guests only."""
LOOPBACK_PUBLIC_CIDR = "127.101.0.0/16"  # any user may listen on these addresses
MAX_QEMU_HOSTS = 64  # each has a range of ports for migrations
KEY_PAIR = "kilonova"
NAMESPACE_DIR, HOSTS_DIR, VOLUMES_DIR, SSH_KEY = "yard", "hosts", "volumes", "ssh/id_ed25519"  # in the state directory

TWIN_ARCHIVE, TWIN_OPTIONS, TWIN_DESCRIPTION = "twin.zip", "twin.conf", "twin.json"
"""The files of a twin of Nova in the state directory.

The archive has the databases and guests as they were copied; the first start and each reset unpack it. The options come
from nova.conf. The description (`conf.twin.Twin`) is written last, so a directory with it has a complete twin.
"""


@dataclass(frozen=True)
class Secrets:
    """The generated passwords of the built-in users and the cloud's keys, stored in the state directory.

    metadata_secret: the shared secret of the metadata proxy.
    password_key: encrypts administrator passwords of new servers.
    """

    admin_password: str = field(repr=False)
    demo_password: str = field(repr=False)
    alt_demo_password: str = field(repr=False)
    service_password: str = field(repr=False)
    metadata_secret: str = field(default_factory=new_password, repr=False)
    password_key: str = field(default_factory=new_key, repr=False)


@dataclass(frozen=True)
class Certificate:
    """The files of a TLS certificate.

    authority: the CA certificate that clients must trust; None for a public CA.
    """

    file: Path
    key: Path
    authority: Path | None


@dataclass(frozen=True)
class AllInOneSettings:
    """The settings of an all-in-one cloud, which runs in one process.

    state_dir: an existing directory that this process has locked.
    hosts: the number of hypervisors.
    use_qemu: run guests with QEMU.
    private_cidr, public_cidr: the ranges of the networks that the first start creates.

    secrets: passwords for users that do not exist yet; with `reset_admin`, the existing user admin gets the new
        password too.
    checked: a callback, run after the start-up checks have passed and before anything is changed.

    seed: makes ids and random choices repeatable.
    prefix: the URL path of a test (lab) cloud that shares a process with others.
    temporary: discard the state when the process ends, as for such a cloud.

    cloud_file: applied to a new or reset cloud and, with `apply_cloud_file`, at this start in any case.
    twin: the cloud is a twin of Nova's. Its options are then the first of `config_files`.
    lab: offer the lab even if `host` is no loopback address.
    """

    host: str
    port: int
    state_dir: Path
    hosts: int
    private_cidr: str
    public_cidr: str
    secrets: Secrets
    config_files: tuple[Path, ...] = ()
    reset_admin: bool = False
    certificate: Certificate | None = None
    checked: Callable[[], None] = lambda: None
    seed: int | None = None
    prefix: str = ""
    temporary: bool = False
    use_qemu: bool = False
    cloud_file: CloudFile | None = None
    apply_cloud_file: bool = False
    twin: Twin | None = None
    lab: bool = False

    @property
    def project(self) -> str:
        """The project in which the user demo works."""
        return self.cloud_file.project if self.cloud_file else "demo"

    @property
    def region(self) -> str:
        """The region of the cloud's endpoints."""
        return self.cloud_file.declared.region if self.cloud_file else DEFAULT_REGION

    @property
    def database_dir(self) -> Path:
        """The directory of the SQLite files."""
        return self.state_dir / "databases"

    @property
    def image_dir(self) -> Path:
        """The directory of the image data."""
        return self.state_dir / "images"

    @property
    def log_file(self) -> Path:
        """The log file of the process."""
        return self.state_dir / LOG_FILE

    @property
    def base_url(self) -> str:
        """The URL of the cloud for clients: with the loopback address if the server listens on all addresses."""
        host = {"0.0.0.0": "127.0.0.1", "::": "[::1]"}.get(self.host, self.host)
        scheme = "https" if self.certificate else "http"
        return (
            f"{scheme}://{f'[{host}]' if ':' in host and not host.startswith('[') else host}:{self.port}{self.prefix}"
        )
