"""`[os_vif_ovs]`: how hosts connect ports to Open vSwitch through os-vif."""

from __future__ import annotations

from oslo_config import cfg

OS_VIF_OVS = (
    cfg.StrOpt(
        "ovsdb_connection", default="tcp:127.0.0.1:6640",
        help="Address of Open vSwitch's database, such as unix:/run/openvswitch/db.sock.",
    ),
    cfg.StrOpt(
        "ovsdb_interface", default="native", choices=["vsctl", "native"],
        help="Whether os-vif runs ovs-vsctl, or connects to the database itself.",
    ),
    cfg.IntOpt("ovs_vsctl_timeout", default=120, help="Seconds to wait for Open vSwitch's database; 0 means for ever."),
    cfg.IntOpt("network_device_mtu", default=1500, help="MTU of ports whose network reports none."),
    cfg.BoolOpt(
        "isolate_vif", default=False,
        help="Whether a new port drops all traffic until Neutron has set it up. Only for Neutron's Open vSwitch agent.",
    ),
    cfg.BoolOpt("per_port_bridge", default=False, help="Whether each port gets an Open vSwitch bridge of its own."),
    cfg.StrOpt(
        "default_qos_type", default="linux-noop",
        choices=["linux-htb", "linux-hfsc", "linux-sfq", "linux-codel", "linux-fq_codel", "linux-noop"],
        help="QoS type of new ports in the kernel's datapath.",
    ),
)  # fmt: skip
