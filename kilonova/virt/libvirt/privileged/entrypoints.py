"""The oslo.privsep context of the agent. Calling its functions starts the helper process through sudo."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import cache
from pathlib import Path
from typing import Final

from oslo_config import cfg
from oslo_privsep import capabilities, priv_context

from kilonova.conf.load import load
from kilonova.virt.libvirt.privileged import operations

_CAPABILITIES: Final = ("CHOWN", "DAC_OVERRIDE", "FOWNER", "NET_ADMIN", "SYS_ADMIN")

context: Final = priv_context.PrivContext(
    __name__,
    cfg_section="nova_sys_admin",
    pypath=f"{__name__}.context",
    capabilities=[getattr(capabilities, f"CAP_{name}") for name in _CAPABILITIES],
)
_entrypoint: Final[Callable[[Callable[..., object]], Callable[..., object]]] = context.entrypoint


@_entrypoint
def run(argv: Sequence[str]) -> tuple[int, str, str]:
    return operations.run(_read_scope(), argv)


@_entrypoint
def grant_access(directory: str, name: str) -> None:
    operations.grant_access(_read_scope(), directory, name)


@_entrypoint
def take_over_tpm(server: str) -> None:
    operations.take_over_tpm(_read_scope(), server)


@_entrypoint
def delete_tpm(server: str) -> None:
    operations.delete_tpm(_read_scope(), server)


@_entrypoint
def move_nvram(name: str, server: str) -> None:
    operations.move_nvram(_read_scope(), name, server)


@_entrypoint
def sync_save_image(domain: str) -> None:
    operations.sync_save_image(operations.SAVE_PATH, domain)


@cache
def _read_scope() -> operations.Scope:
    """Read the directories from the files that the helper's command line names, which sudo has checked."""
    namespace = cfg.CONF.config_file, *(sorted(Path(one).glob("*.conf")) for one in cfg.CONF.config_dir or ())
    conf = load([path for paths in namespace for path in paths], warn=False)
    instances = Path(conf.instances_path)
    mounts = Path(conf.libvirt.nfs_mount_point_base or instances.parent / "mnt")
    return operations.Scope(instances, mounts, Path("/var/lib/libvirt/swtpm"))
