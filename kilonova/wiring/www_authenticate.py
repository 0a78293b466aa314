"""The URL for the WWW-Authenticate header of a 401, from an option of keystonemiddleware."""

from __future__ import annotations

from typing import Any


def get_auth_uri(conf: Any) -> str:
    """Return `[keystone_authtoken] www_authenticate_uri`, or an empty string if it is unset."""
    from keystonemiddleware import auth_token

    for group, options in auth_token.list_opts():
        conf.register_opts([option for option in options if option.dest == "www_authenticate_uri"], group=group)
    return str(conf.keystone_authtoken.www_authenticate_uri or "")
