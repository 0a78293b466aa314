"""Templates in the URLs of the cell registry, such as `{scheme}://{username}:{password}@{hostname}/cell2`.

Each process fills them in from its own configuration, so that the registry needs no change when a password does.
"""

from __future__ import annotations

import re
from typing import Final
from urllib.parse import urlsplit

from kilonova.conf.errors import ConfigError

_VARIABLE: Final = re.compile(r"\{(scheme|path|query|fragment|(?:username|password|hostname|port)\d*)\}")


def expand_database_url(url: str, configured: str | None) -> str:
    """Fill in a cell's database URL from the value of `[database] connection`. Raises ConfigError."""
    return _expand(url, configured, "[database] connection")


def expand_transport_url(url: str, configured: str | None) -> str:
    """Fill in a cell's transport URL from the value of `[DEFAULT] transport_url`. Raises ConfigError."""
    return _expand(url, configured, "[DEFAULT] transport_url")


def check_variables(url: str) -> None:
    """Raise ConfigError if a template has an unknown variable. In other URLs, braces may be part of a password."""
    if _VARIABLE.search(url) and (unknown := re.search(r"\{\w*\}", _VARIABLE.sub("", url))):
        raise ConfigError(
            f"The URL of a cell has the unknown variable {unknown[0]}."
            " Use scheme, username, password, hostname, port, path, query or fragment."
        )


def _expand(url: str, configured: str | None, option: str) -> str:
    if not _VARIABLE.search(url):
        return url
    if not configured:
        raise ConfigError(f"The URL of a cell is a template, but {option} is not set.")
    try:
        values = _list_values(configured)
    except ValueError:
        raise ConfigError(f"The URL of a cell is a template, but {option} is not a URL.") from None
    if missing := [name for name in _VARIABLE.findall(url) if name not in values]:
        raise ConfigError(f"The URL of a cell has the variable {{{missing[0]}}}, but {option} has no such host.")
    # A separator goes with its value: `host:` and `database?` are not valid in every library.
    for name in (name for name, value in values.items() if not value):
        url = re.sub(rf"[:?#]\{{{name}\}}", "", url)
    return _VARIABLE.sub(lambda match: values[match[1]], url)


def _list_values(url: str) -> dict[str, str]:
    """Return the variables that a URL defines. Those of each of several hosts are numbered from 1."""
    parts = urlsplit(re.sub(r"(?<=://)[^/?#]*", "", url, count=1))  # it refuses an IPv6 address beside other hosts
    authorities = re.split(r"[/?#]", url.partition("://")[2])[0]
    values = {"scheme": parts.scheme, "path": parts.path.lstrip("/"), "query": parts.query, "fragment": parts.fragment}
    values |= _split_authority(authorities, "")
    if "," in authorities:
        for number, authority in enumerate(authorities.split(","), 1):
            values |= _split_authority(authority, str(number))
    return values


def _split_authority(authority: str, suffix: str) -> dict[str, str]:
    """Split `user:password@host:port` at its last `@`, so that joining the parts restores a list of hosts."""
    account, _, address = authority.rpartition("@")
    username, _, password = account.partition(":")
    hostname, _, port = address.rpartition(":") if re.search(r":\d+$", address) else (address, "", "")
    parts = {"username": username, "password": password, "hostname": hostname, "port": port}
    return {name + suffix: value for name, value in parts.items()}
