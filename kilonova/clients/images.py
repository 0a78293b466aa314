"""Client for Glance (v2). Image records are flat dictionaries, and image data is streamed."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any, Protocol, Self

from kilonova.clients import pagination
from kilonova.clients.rest import Doc, RemoteInvalid, Response, RestClient, quote_segment, to_exception
from kilonova.core import json
from kilonova.core.context import Context
from kilonova.core.errors import Conflict, NotFound


class ImageNotFound(NotFound):
    code, message = "image_not_found", "Image {image} could not be found."


class ImageNotActive(Conflict):
    code, message = "image_not_active", "Image {image} is not active."


class ImageConflict(Conflict):
    code, message = "image_conflict", "Image {image} cannot be changed now: {reason}"


class Images(Protocol):
    """Calls that compute makes to the image service."""

    @property
    def address(self) -> str: ...

    def as_user(self, ctx: Context | None) -> Self: ...

    def show(self, image: str) -> Doc: ...

    def list_images(self, /, **filters: Any) -> list[Doc]: ...

    def create(self, body: Doc) -> Doc: ...

    def update(self, image: str, changes: Doc, remove: Iterable[str] = ()) -> Doc: ...

    def delete(self, image: str) -> bool: ...

    def share(self, image: str, project: str) -> None: ...

    def upload(self, image: str, data: bytes | Iterable[bytes]) -> None: ...

    def download(self, image: str) -> Iterator[bytes]: ...

    def list_locations(self, image: str) -> list[str]: ...

    def add_location(self, image: str, url: str) -> None: ...

    def copy_to_store(self, image: str, store: str) -> None: ...


class HttpImages:
    """The image service over its REST API. The endpoint is the root of the service, without `/v2`."""

    def __init__(self, rest: RestClient) -> None:
        self._rest = rest

    @property
    def address(self) -> str:
        """The URL of the service, for links. Raises RemoteUnavailable and EndpointNotFound."""
        return self._rest.url("")

    def as_user(self, ctx: Context | None) -> Self:
        """Return a client that uses the user's own token, if the request context has one."""
        return type(self)(self._rest.as_user(ctx))

    def show(self, image: str) -> Doc:
        """Return the record of an image, with custom properties at its top level.

        Raises ImageNotFound, also for a hidden image.
        """
        record: Doc = self._rest.call("GET", f"/v2/images/{quote_segment(image)}", errors=_IMAGE, image=image)
        return record

    def list_images(self, /, **filters: Any) -> list[Doc]:  # a property may have the name `self`
        """Return the Glance images that match the filters.

        filters: Glance's query parameters; `limit` is the maximum number of images to return.
        """
        return pagination.read_all(self._rest.get, "/v2/images", "images", filters)

    def create(self, body: Doc) -> Doc:
        """Create an image record without data. body: may contain the `id`. Raises ImageConflict if the id is taken."""
        errors = {409: ImageConflict}
        record: Doc = self._rest.call("POST", "/v2/images", json=body, errors=errors, image=body.get("id", ""))
        return record

    def update(self, image: str, changes: Doc, remove: Iterable[str] = ()) -> Doc:
        """Set and remove properties. Raises ImageNotFound, and RemoteForbidden for a protected property."""
        patch: list[Doc] = [{"op": "add", "path": _to_json_pointer(key), "value": changes[key]} for key in changes]
        patch += [{"op": "remove", "path": _to_json_pointer(key)} for key in remove]
        return self._patch(image, patch)

    def _patch(self, image: str, patch: list[Doc]) -> Doc:
        response = self._rest.request(
            "PATCH",
            f"/v2/images/{quote_segment(image)}",
            data=json.dumps(patch),
            headers={"Content-Type": "application/openstack-images-v2.1-json-patch"},
        )
        record: Doc = self._rest.expect(response, {404: ImageNotFound, 409: ImageConflict}, image=image)
        return record

    def share(self, image: str, project: str) -> None:
        """Make a project a member of a shared image. Raises RemoteForbidden and RemoteNotFound."""
        self._rest.call("POST", f"/v2/images/{quote_segment(image)}/members", json={"member": project})

    def delete(self, image: str) -> bool:
        """Delete an image. Returns False if it does not exist.

        Raises RemoteForbidden for a protected image, and ImageConflict for one that is in use.
        """
        response = self._rest.request("DELETE", f"/v2/images/{quote_segment(image)}")
        if response.status == 404:
            return False
        return self._rest.expect(response, {409: ImageConflict}, image=image) is None

    def upload(self, image: str, data: bytes | Iterable[bytes]) -> None:
        """Upload the data of a new image.

        Raises ImageNotFound, ImageConflict if the image already has data, and RemoteInvalid if the data does not match
        the image's disk format.
        """
        path = f"/v2/images/{quote_segment(image)}/file"
        kind = {"Content-Type": "application/octet-stream"}
        status, headers, chunks = self._rest.stream("PUT", path, data, headers=kind)
        self._rest.expect(Response(status, headers, b"".join(chunks)), _UPLOAD, image=image)

    def download(self, image: str) -> Iterator[bytes]:
        """Return the data of an image in chunks. Raises ImageNotFound, and ImageNotActive if it has none."""
        status, headers, chunks = self._rest.stream("GET", f"/v2/images/{quote_segment(image)}/file")
        if status == 204:
            raise ImageNotActive(image=image)
        if status != 200:
            raise to_exception("image", Response(status, headers, b"".join(chunks)), _IMAGE, image=image)
        return chunks

    def list_locations(self, image: str) -> list[str]:
        """Return the URLs of an image's data in Glance's stores. This needs the role service, and Glance 29."""
        response = self._rest.request("GET", f"/v2/images/{quote_segment(image)}/locations")
        return [] if response.status in _NO_LOCATION_API else [row["url"] for row in self._rest.expect(response)]

    def add_location(self, image: str, url: str) -> None:
        """Give an image data that is already in a store. Glance may activate the image only after the response.

        Raises ImageNotFound, ImageConflict, RemoteForbidden or RemoteInvalid.
        """
        path = f"/v2/images/{quote_segment(image)}"
        response = self._rest.request("POST", f"{path}/locations", json={"url": url})
        if response.status in _NO_LOCATION_API:  # the older way needs Glance's show_multiple_locations
            self._patch(image, [{"op": "add", "path": "/locations/-", "value": {"url": url, "metadata": {}}}])
        else:
            self._rest.expect(response, {409: ImageConflict}, image=image)

    def copy_to_store(self, image: str, store: str) -> None:
        """Start to copy an image to another store. Raises ImageConflict, RemoteForbidden or RemoteInvalid."""
        body = {"method": {"name": "copy-image"}, "stores": [store]}
        path = f"/v2/images/{quote_segment(image)}/import"
        self._rest.call("POST", path, json=body, errors={404: ImageNotFound, 409: ImageConflict}, image=image)


_NO_LOCATION_API = (403, 404, 405)
_IMAGE = {404: ImageNotFound, 403: ImageNotFound}
_UPLOAD = {404: ImageNotFound, 409: ImageConflict, 410: ImageNotFound, 415: RemoteInvalid}


def _to_json_pointer(key: str) -> str:
    return "/" + key.replace("~", "~0").replace("/", "~1")
