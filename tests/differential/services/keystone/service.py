"""The comparison of the embedded identity service with Keystone."""

from tests.differential.services.definition import Service
from tests.differential.services.keystone.known_differences import KNOWN


def _adjust(body):
    """Reduce the random audit ids of a token to their number."""
    if isinstance(body, dict) and "token" in body:
        return {"token": body["token"] | {"audit_ids": len(body["token"]["audit_ids"])}}
    return body


def _delete(admin, path):
    """Delete a resource, after lifting what protects it."""
    response = admin.delete(path)
    kind = path.split("/")[1].removesuffix("s")
    if response.status == 403 and kind in ("project", "domain", "role"):
        admin.patch(path, {kind: {"options": {"immutable": False}}})
        admin.patch(path, {kind: {"enabled": False}})
        return admin.delete(path)
    return response


SERVICE = Service(
    "keystone",
    "identity",
    known=KNOWN,
    reduce_error=lambda body: isinstance(body, dict) and sorted(body.get("error", ())),
    by_type=frozenset(("catalog", "secret")),
    adjust=_adjust,
    delete=_delete,
)
