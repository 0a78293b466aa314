"""The syntax of options whose values are only used when a request needs them, and so must be checked before.

Options that a service parses at its start are not here: `kilonova config check` calls the same parsers.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Callable
from types import SimpleNamespace
from typing import Final
from urllib.parse import urlsplit

from kilonova.conf.unsupported_options import LIBVIRT, PROCESSES
from kilonova.core.data_classes import dataclass
from kilonova.core.host_metrics import METRIC_NAMES
from kilonova.core.ids import is_uuid_like
from kilonova.core.instance_names import FIELDS, format_instance_name


@dataclass(frozen=True)
class Syntax:
    """The form of the values of some options, or of each item if they are lists.

    keys: a regular expression for the options' `group.name`.
    accepts: whether a value has the form. It may raise ValueError or TypeError instead of returning false.
    expected: the form, as a noun phrase.
    stops: the processes that do not start with another value. All others warn.
    """

    keys: str
    accepts: Callable[[str], object]
    expected: str
    stops: tuple[str, ...] = ()

    def is_valid(self, value: str) -> bool:
        """Return whether a value has the form."""
        try:
            return bool(self.accepts(value))
        except (ValueError, TypeError):
            return False


def _is_url(text: str) -> bool:
    url = urlsplit(text)
    return url.scheme in ("http", "https") and bool(url.hostname) and url.port != 0


def _is_port_range(text: str) -> bool:
    first, last = map(int, text.split(":"))
    return 0 < first <= last <= 65535


def _is_image_type(text: str) -> bool:
    import os_traits

    return f"COMPUTE_IMAGE_TYPE_{text.upper()}" in os_traits.get_traits("COMPUTE_IMAGE_TYPE_")


def _is_limit(text: str) -> bool:
    import os_resource_classes

    if text.startswith("class:"):
        return text[6:] in os_resource_classes.STANDARDS or bool(re.fullmatch(r"CUSTOM_[A-Z0-9_]+", text[6:]))
    files = "injected_(files|file_content_bytes|file_path_bytes)"
    return bool(re.fullmatch(f"servers|server_(metadata_items|key_pairs|groups|group_members|{files})", text))


def _is_metric_weight(text: str) -> bool:
    name, separator, _ = text.partition("=")
    return not separator or name.strip() in METRIC_NAMES  # the scheduler's parser reports a missing or invalid ratio


def _match(pattern: str) -> Callable[[str], object]:
    return lambda text: re.fullmatch(pattern, text)


def _is_name_template(text: str) -> bool:
    server = SimpleNamespace(**dict.fromkeys(FIELDS, "text") | {"id": 1})
    try:
        return bool(format_instance_name(text, server))
    except KeyError:
        return False


_URL: Final = "a URL that starts with http:// or https://"
_INTERFACE: Final = "(public|internal|admin)(URL)?"

SYNTAXES: Final = (
    Syntax(r"DEFAULT\.instance_name_template", _is_name_template,
           f"a template with the server's number, as in instance-%08x, or with {', '.join(FIELDS)}, as in %(uuid)s",
           ("api", "conductor")),
    Syntax(r"DEFAULT\.(report_interval|long_rpc_timeout)", lambda text: int(text) > 0, "a positive number", PROCESSES),
    Syntax(r"\w+\.(pool_)?timeout", lambda text: float(text) >= 0, "0 or a positive number", PROCESSES),
    Syntax(r"serial_console\.port_range", _is_port_range, "first:last, with ascending ports up to 65535", (LIBVIRT,)),
    Syntax(r"embedded\.(private|public)_cidr", lambda text: ipaddress.ip_network(text, strict=False),
           "an address range such as 10.0.0.0/24", ("embedded",)),
    Syntax(r"quota\.unified_limits_resource_list", _is_limit,
           "the name of a limit, such as servers, server_groups or class:VCPU"),
    Syntax(r"api\.\w+_link_prefix|\w+\.endpoint_(override|template)|embedded\.\w+_url", _is_url, _URL),
    Syntax(r"cors\.allowed_origin", lambda text: text in ("*", "null") or "://" in text, f"* or {_URL}"),
    Syntax(r"\w+\.valid_interfaces", _match(_INTERFACE), "public, internal or admin"),
    Syntax(r"cinder\.catalog_info", _match(f"[^:]*:[^:]*:({_INTERFACE})?"),
           "type:name:interface, with the interface publicURL, internalURL or adminURL"),
    Syntax(r"metrics\.weight_setting", _is_metric_weight,
           f"name=ratio, with one of the metrics that hosts report: {', '.join(METRIC_NAMES)}"),
    Syntax(r"compute\.image_type_exclude_list", _is_image_type, "a disk format such as qcow2 or raw"),
    Syntax(r"DEFAULT\.default_ephemeral_format", _match("ext[234]|xfs|vfat|ntfs"),
           "ext2, ext3, ext4, xfs, vfat or ntfs"),
    Syntax(r"libvirt\.cpu_model_extra_flags", _match(r"[+-]?\w[\w.-]*"), "a CPU flag such as pcid, +pcid or -hle"),
    Syntax(r"libvirt\.rbd_secret_uuid", is_uuid_like, "a UUID"),
    Syntax(r"libvirt\.live_migration_scheme", _match(r"[a-z][a-z0-9]*"), "a transport such as tcp, tls or ssh"),
    Syntax(r"libvirt\.live_migration_uri", _match(r"[\w+]+://\S+"), "a URI such as qemu+tls://%s/system"),
)  # fmt: skip


def find_syntax(key: str) -> Syntax | None:
    """Return the syntax of the option `group.name`, or None if it has none here."""
    return next((row for row in SYNTAXES if re.fullmatch(row.keys, key)), None)
