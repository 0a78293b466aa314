"""Request filter that requires support for the flavor's `hw:tpm_secret_security` if the guest has a TPM."""

from __future__ import annotations

import logging

from kilonova.core.scheduling.errors import RequestFilterFailed
from kilonova.scheduler.guest_features import setting
from kilonova.scheduler.plugins import Additions, RequestFilter
from kilonova.scheduler.request import Request

LOG = logging.getLogger(__name__)

_MODES = ("user", "host", "deployment")


def _apply(request: Request) -> Additions | None:
    spec = request.spec
    if setting(spec, "hw:tpm_version") is None:
        return None
    mode = spec.flavor.extra_specs.get("hw:tpm_secret_security", "user")
    if mode not in _MODES:
        LOG.warning("hw:tpm_secret_security=%s of flavor %s is none of %s", mode, spec.flavor.name, _MODES)
        raise RequestFilterFailed(reason=f"The flavor's hw:tpm_secret_security is none of {', '.join(_MODES)}.")
    trait = f"COMPUTE_SECURITY_TPM_SECRET_SECURITY_{mode.upper()}"
    LOG.debug("request filter tpm_secret_security_filter added trait %s", trait)
    return Additions(required=frozenset({trait}))


REQUEST_FILTER = RequestFilter("tpm_secret_security_filter", lambda _settings: True, _apply)
