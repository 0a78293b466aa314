"""A simple reference implementation of image filtering and sorting, to check the image list against."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial
from typing import Any

from tests.http.images.client import ImageClient

Doc = dict[str, Any]


@dataclass(frozen=True)
class ReferenceSearch:
    """A brute-force search over all images as the API shows them. members: (image, project) → status."""

    images: list[Doc]
    members: dict[tuple[str, str], str]

    def ids(self, caller: ImageClient, query: list[tuple[str, str]]) -> list[str]:
        """The ids of the images that the caller's query finds, in its order."""
        asked = dict(query)
        found = [
            image
            for image in self.images
            if self._seen(caller, image, asked) and all(_fits(image, *pair) for pair in query)
        ]
        if "os_hidden" not in asked:
            found = [image for image in found if not image["os_hidden"]]
        keys = [part.split(":") for part in asked.get("sort", "created_at:desc").split(",")]
        for name, direction in reversed([*keys, ["created_at", keys[0][1]], ["id", keys[0][1]]]):
            found.sort(key=partial(_sort_key, name), reverse=direction == "desc")
        return [image["id"] for image in found]

    def _seen(self, caller: ImageClient, image: Doc, asked: Doc) -> bool:
        visibility, wanted, own = image["visibility"], asked.get("visibility"), image["owner"] == caller.project
        if wanted not in (None, "all", visibility):
            return False
        if own or visibility == "public" or (visibility == "community" and wanted):
            return True
        if "admin" in caller.roles:
            return bool(visibility != "community")
        if visibility != "shared" or (image["id"], caller.project) not in self.members:
            return False
        return asked.get("member_status", "accepted") in ("all", self.members[image["id"], str(caller.project)])


def _sort_key(name: str, image: Doc) -> tuple[bool, Any]:
    return image[name] is not None, image[name]


def _fits(image: Doc, name: str, text: str) -> bool:
    if name in ("sort", "visibility", "member_status", "limit"):
        return True
    if name == "tag":
        return text in image["tags"]
    if name in ("created_at", "updated_at"):
        word, _, moment = text.partition(":")
        there: str = image[name]
        return {
            "gt": there > moment,
            "gte": there >= moment,
            "lt": there < moment,
            "lte": there <= moment,
            "eq": there == moment,
            "neq": there != moment,
        }[word]
    if name.endswith(("_min", "_max")):
        number = image[name[:-4]]
        return number is not None and (number >= int(text) if name.endswith("_min") else number <= int(text))
    if name in ("name", "status", "disk_format") and text.startswith("in:"):
        return image[name] in text[3:].replace('"', "").split(",")
    value = image.get(name)
    return str(value).lower() == text if isinstance(value, bool) else value is not None and str(value) == text
