"""The options with which libvirt hosts connect volumes through os-brick."""

from __future__ import annotations

from oslo_config import cfg

DEFAULT = (cfg.StrOpt("my_block_storage_ip", default="$my_ip", help="Address of this host on the storage network."),)

LIBVIRT = (
    cfg.StrOpt("iscsi_iface", help="The open-iscsi interface for iSCSI volumes, such as one for hardware offload."),
    cfg.BoolOpt(
        "volume_enforce_multipath", default=False,
        help="With volume_use_multipath, fail to attach a volume if multipathd is not running.",
    ),
    cfg.BoolOpt(
        "use_default_aio_mode_for_volumes", default=False,
        help="Let QEMU choose the I/O mode of iSCSI, Fibre Channel and NFS volumes, instead of native.",
    ),
)  # fmt: skip
