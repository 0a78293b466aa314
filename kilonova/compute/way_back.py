"""Refuses the requests that would keep a cloud from being given back to Nova."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final

from kilonova.compute.api_context import ApiContext
from kilonova.core import image_properties
from kilonova.core.context import Context
from kilonova.core.errors import Invalid, Unavailable
from kilonova.db.queries import takeover, way_back

ENCRYPTION_SPEC: Final = "hw:mem_encryption_model"
ENCRYPTION_PROPERTY: Final = "hw_mem_encryption_model"
ENCRYPTION_MODELS: Final = {"amd-sev-es": 70, "amd-sev-snp": 74, "intel-tdx": 74}
"""The service version of the first release of Nova that has a model of memory encryption, other than AMD SEV."""
_MAX_SHARE_TAG: Final = 48


class NotExportable(Invalid):
    """A request needs something that an export to Nova would lose."""

    code = "not_exportable"
    message = "{what} is refused until the operator of this cloud has given up the way back to Nova."


class ChangesFrozen(Unavailable):
    """The operator prepares an export, which needs servers without tasks."""

    code = "changes_frozen"
    message = "The cloud accepts no changes during maintenance. Try again later."
    is_outage = True


def require_not_taken(api: ApiContext) -> None:
    """Raise GivenBack in a process that still runs after an export, because Nova would not get the change."""
    if api.way_back.get().is_taken:
        raise takeover.GivenBack


def require_not_frozen(api: ApiContext, ctx: Context) -> None:
    """Raise ChangesFrozen after `kilonova export freeze`, unless the caller is an administrator or a service."""
    if api.way_back.get().frozen and not (ctx.is_admin or "service" in (ctx.roles or ())):
        raise ChangesFrozen


def check_share_tag(api: ApiContext, tag: str, others: Iterable[str]) -> None:
    """Raise NotExportable for a tag that an export would change, so that the guest could not mount the share."""
    if len(tag) > _MAX_SHARE_TAG:
        what = f"A tag of more than {_MAX_SHARE_TAG} characters"
    elif any(other.lower() == tag.lower() for other in others):
        what = "A tag that differs from that of another share only in letter case"
    else:
        return
    if api.way_back.get().state == way_back.KEPT:
        raise NotExportable(what=what)


def check_memory_encryption(api: ApiContext, extra_specs: Mapping[str, str], properties: Mapping[str, Any]) -> None:
    """Raise NotExportable if the Nova that ran before would start the guest with a weaker encryption of its memory."""
    model = extra_specs.get(ENCRYPTION_SPEC) or image_properties.get_value(properties, ENCRYPTION_PROPERTY)
    if needed := ENCRYPTION_MODELS.get(model):
        stored = api.way_back.get()
        if stored.state == way_back.KEPT and (stored.service_version or needed) < needed:
            raise NotExportable(what=f"The memory encryption {model}")
