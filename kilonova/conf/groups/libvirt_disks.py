"""The options that select and configure the back end of the libvirt driver's local disks."""

from __future__ import annotations

from oslo_config import cfg

IMAGES_TYPE = "libvirt.images_type"
"""`ignored_options` may name this option although it is declared, because earlier releases did not read it."""

DEFAULT = (
    cfg.BoolOpt("use_cow_images", default=True, help="Whether images_type = default means qcow2, and not raw."),
)  # fmt: skip

OPTS = (
    cfg.StrOpt(
        "images_type", default="default", choices=["raw", "flat", "qcow2", "lvm", "rbd", "ploop", "default"],
        help="Back end of the local disks of new guests: qcow2 overlays, raw files (raw or flat), or Ceph (rbd)."
        " The driver rejects lvm and ploop. Existing guests keep their back end.",
    ),
    cfg.StrOpt("images_rbd_pool", default="rbd", help="Ceph pool for the local disks of new guests."),
    cfg.StrOpt("images_rbd_ceph_conf", default="", help="Path of ceph.conf; empty means Ceph's default."),
    cfg.StrOpt(
        "images_rbd_glance_store_name", default="",
        help="Glance's store in this host's Ceph cluster. Glance copies raw images of other stores there.",
    ),
    cfg.IntOpt("images_rbd_glance_copy_poll_interval", default=15, help="Seconds between checks of such a copy."),
    cfg.IntOpt("images_rbd_glance_copy_timeout", default=600, help="Seconds to wait for such a copy."),
    cfg.StrOpt("rbd_user", help="Ceph user for local disks, and for volumes whose connection names none."),
    cfg.StrOpt("rbd_secret_uuid", help="UUID of the libvirt secret that holds the Ceph key of rbd_user."),
    cfg.IntOpt("rbd_connect_timeout", default=5, help="Seconds to wait for a connection to Ceph's monitors."),
    cfg.IntOpt("rbd_destroy_volume_retries", default=12, min=0, help="Retries to delete a disk that is still open."),
    cfg.IntOpt("rbd_destroy_volume_retry_interval", default=5, min=0, help="Seconds between those retries."),
)  # fmt: skip

WORKAROUNDS = (
    cfg.BoolOpt(
        "never_download_image_if_on_rbd", default=False,
        help="Refuse an image that cannot be cloned in Ceph, instead of downloading it and writing it there.",
    ),
)  # fmt: skip
