"""The format of a recording, as the API returns it and files hold it. It contains no secrets (`http.masking`)."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

import msgspec

CLOUD: Final = "{cloud}"
"""Stands for the cloud's address in bodies."""
NAMED: Final = {"images": "/image/v2/images", "networks": "/networking/v2.0/networks"}
"""Collections whose ids a script may know without asking, with their paths. A replay finds their members by name."""

_HeaderName = Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9-]+\Z")]
_HeaderValue = Annotated[str, msgspec.Meta(pattern=r"^[\t -\xff]*\Z")]


class Caller(msgspec.Struct, frozen=True, omit_defaults=True):
    """The user of a call, and the scope of the token: a project, the system, or none."""

    user: str
    user_id: str
    project: str | None = None
    project_id: str | None = None
    system: bool = False


class Call(msgspec.Struct, frozen=True, omit_defaults=True):
    """A request and its response. path: below the cloud's address. body, response: JSON documents, or None.

    data_size: the bytes of a request body that is not JSON, such as an image. Its content is not recorded.
    """

    method: Annotated[str, msgspec.Meta(pattern=r"^[A-Z_-]+\Z")]
    path: Annotated[str, msgspec.Meta(pattern="^/")]  # so that a file cannot send tokens to another host
    status: int
    caller: Caller | None = None
    headers: dict[_HeaderName, _HeaderValue] = {}
    body: Any = None
    data_size: int = 0
    response: Any = None


class Recording(msgspec.Struct, frozen=True):
    """Calls in the order of their ends. names: for the collections in NAMED, the ids at the start and their names.

    truncated: later calls are missing, because the recording had reached its largest size.
    """

    format: Literal["kilonova-calls-1"]
    truncated: bool
    names: dict[str, dict[str, str]]
    calls: list[Call]


def portable(masked: bytes | None, base_url: str) -> bytes:
    """Return a result of `masked_json` in the form that recordings have."""
    return (masked or b"null").replace(base_url.encode(), CLOUD.encode())
