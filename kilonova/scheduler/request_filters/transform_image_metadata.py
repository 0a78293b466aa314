"""Request filter that turns image properties for device models and architecture into required traits.

If one of the values has no trait, none is added.
"""

from __future__ import annotations

import logging

from kilonova.scheduler.plugins import Additions, RequestFilter
from kilonova.scheduler.request import Request

LOG = logging.getLogger(__name__)

_PREFIXES = {
    "hw_cdrom_bus": "COMPUTE_STORAGE_BUS",
    "hw_disk_bus": "COMPUTE_STORAGE_BUS",
    "hw_video_model": "COMPUTE_GRAPHICS_MODEL",
    "hw_vif_model": "COMPUTE_NET_VIF_MODEL",
    "hw_architecture": "HW_ARCH",
    "hw_emulation_architecture": "COMPUTE_ARCH",
    "hw_viommu_model": "COMPUTE_VIOMMU",
}


def _apply(request: Request) -> Additions | None:
    traits = {
        f"{prefix}_{str(value).replace('-', '_').upper()}"
        for name, prefix in _PREFIXES.items()
        if (value := request.image_property(name))
    }
    if not traits:
        return None
    import os_traits  # imported lazily: it takes 20 ms, and this filter is off by default

    unknown = traits - set(os_traits.get_traits())
    if unknown:
        LOG.error("No such traits: %s; none is added for the image's properties", sorted(unknown))
        return None
    LOG.debug("request filter transform_image_metadata added traits %s", sorted(traits))
    return Additions(required=frozenset(traits))


REQUEST_FILTER = RequestFilter("transform_image_metadata", lambda settings: settings.image_metadata_prefilter, _apply)
