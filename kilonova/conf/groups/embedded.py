"""`[embedded]`: the embedded identity, image, network and volume services as a separate process. Not in Nova."""

from __future__ import annotations

from oslo_config import cfg, types

SERVICES = ("identity", "images", "network", "volumes")

OPTS = (
    cfg.StrOpt("listen", default="127.0.0.1", help="Address on which `kilonova embedded` listens."),
    cfg.PortOpt("listen_port", default=8780, help="Port on which `kilonova embedded` listens."),
    cfg.StrOpt("base_url", help="Public URL of the embedded services; unset derives it from listen and listen_port."),
    cfg.ListOpt(
        "services", default=SERVICES, item_type=types.String(choices=SERVICES),
        help="Embedded services to run. Without identity, the Keystone of `[keystone_authtoken]` checks tokens.",
    ),
    cfg.StrOpt(
        "connection", secret=True,
        help="SQLAlchemy URL in which {service} stands for identity, images, network or volumes; unset uses an SQLite "
        "file for each in the state directory.",
    ),
    cfg.StrOpt("image_dir", help="Directory of the image data; unset is `images` in the state directory."),
    cfg.StrOpt("compute_url", default="http://127.0.0.1:8774/v2.1", help="Compute API endpoint for the catalogue."),
    cfg.StrOpt("placement_url", default="http://127.0.0.1:8778", help="Endpoint of Placement, for the catalogue."),
    cfg.StrOpt("private_cidr", default="10.0.0.0/16", help="CIDR of the network `private`; first start only."),
    cfg.StrOpt("public_cidr", default="172.24.4.0/24", help="CIDR of the network `public`; first start only."),
    cfg.IntOpt(
        "host_bandwidth", default=10_000_000, min=0, max=2**31 - 1,
        help="Bandwidth in kbit/s that the network service offers in Placement for each host, physical network and "
        "direction, for QoS policies that guarantee it; 0 if Neutron's agents report it.",
    ),
    cfg.IntOpt(
        "host_packet_rate", default=10_000, min=0, max=2**31 - 1,
        help="Packet rate in 1000 packets per second that the network service offers in Placement for each host.",
    ),
    cfg.StrOpt("admin_password", secret=True, help="Initial password of the user admin; required to run identity."),
    cfg.StrOpt("demo_password", secret=True, help="Password of the users demo and alt_demo; unset means admin's."),
    cfg.IntOpt(
        "lockout_failure_attempts", default=10, min=0,
        help="Number of wrong passwords for a user after which the client address is locked out; 0 is unlimited.",
    ),
    cfg.IntOpt("lockout_duration", default=300, min=1, help="Seconds of lockout after too many wrong passwords."),
    cfg.StrOpt("service_password", secret=True, help="Password of the service users; required to run identity."),
)  # fmt: skip
