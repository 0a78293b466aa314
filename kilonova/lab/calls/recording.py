"""The JSON format of recorded API calls, in responses and in files. Secrets are masked (`http.masking`)."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

import msgspec

CLOUD_URL_PLACEHOLDER: Final = "{cloud}"
"""The placeholder for the cloud's URL in recorded bodies."""
NAMED_COLLECTIONS: Final = {"images": "/image/v2/images", "networks": "/networking/v2.0/networks"}
"""Paths of the collections whose ids a script may use without listing them. A replay finds their members by name."""

_HeaderName = Annotated[str, msgspec.Meta(pattern=r"^[A-Za-z0-9-]+\Z")]
_HeaderValue = Annotated[str, msgspec.Meta(pattern=r"^[\t -\xff]*\Z")]


class Caller(msgspec.Struct, frozen=True, omit_defaults=True):
    """The user who made a recorded API call, and the scope of their token: a project, the system, or none."""

    user: str
    user_id: str
    project: str | None = None
    project_id: str | None = None
    system: bool = False


class Call(msgspec.Struct, frozen=True, omit_defaults=True):
    """A recorded API request and its response.

    path: relative to the cloud's URL.
    body, response: JSON documents, or None.
    data_size: the size in bytes of a request body that is not JSON, such as an image; its content is not recorded.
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
    """A sequence of recorded API calls, in order of completion.

    names: the names of the resources that already existed when recording started, by resource type and id.
    truncated: whether later calls are missing because the recording reached its maximum size.
    version: the version of Kilonova that made the recording; empty for 0.1.0.
    """

    format: Literal["kilonova-calls-1"]
    truncated: bool
    names: dict[str, dict[str, str]]
    calls: list[Call]
    version: str = ""


def replace_base_url(masked: bytes | None, base_url: str) -> bytes:
    """Replace the cloud's URL with a placeholder in a masked JSON body; a missing body becomes `null`."""
    return (masked or b"null").replace(base_url.encode(), CLOUD_URL_PLACEHOLDER.encode())
