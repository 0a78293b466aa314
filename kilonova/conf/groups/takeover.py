"""`[takeover]`: the options of a switch from Nova one host at a time. Not in Nova."""

from __future__ import annotations

from oslo_config import cfg

from kilonova.conf.groups.service_clients import build_connection_opts

OPTS = (
    cfg.MultiStrOpt(
        "nova_config_file", default=[],
        help="Configuration file of Nova's conductor, which names Nova's databases and broker; repeatable.",
    ),
    cfg.StrOpt("nova_api_url", help="Private URL of Nova's Compute API. Setting it lets Kilonova's API forward to it."),
    cfg.StrOpt("nova_metadata_url", help="Private URL of Nova's metadata service."),
    cfg.MultiStrOpt(
        "new_servers", default=[],
        help="A rule for the side of new servers, as `nova|kilonova [project=ID] [flavor=PATTERN]`; repeatable. The "
        "first rule that matches applies, and without one the side is Nova's.",
    ),
    cfg.StrOpt(
        "host_command",
        help="Command with which `kilonova handover` checks a host, and stops and starts its services. It gets the "
        "host's name and a step as arguments.",
    ),
    cfg.StrOpt(
        "backup_directory", default="$state_path/handover",
        help="Directory in which `kilonova handover to-nova` saves the rows of Nova that it replaces.",
    ),
    *build_connection_opts(),
)  # fmt: skip
