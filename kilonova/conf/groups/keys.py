"""The options for image signatures and encrypted TPMs. castellan declares `[key_manager]` and `[barbican]`."""

from __future__ import annotations

from oslo_config import cfg, types

GLANCE = (
    cfg.BoolOpt(
        "verify_glance_signatures", default=False,
        help="Whether hosts refuse every image that lacks a valid signature. It needs the extra `keys`.",
    ),
    cfg.BoolOpt(
        "enable_certificate_validation", default=False,
        help="Whether the certificate of a verified image must lead to the server's or the default trusted ones.",
    ),
    cfg.ListOpt(
        "default_trusted_certificate_ids", default=[],
        help="With enable_certificate_validation, the trusted certificates of servers that name none.",
    ),
)  # fmt: skip

LIBVIRT = (
    cfg.ListOpt(
        "supported_tpm_secret_security", default=["user", "host", "deployment"],
        item_type=types.String(choices=["user", "host", "deployment"]),
        help="The values of hw:tpm_secret_security that the host offers. Without the extra `keys`, at most user.",
    ),
)  # fmt: skip
