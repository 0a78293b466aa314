"""The models of memory encryption, such as AMD SEV, and the one that a flavor and an image request."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from kilonova.core.image_properties import is_true

TRAITS: Final = {
    "amd-sev": "HW_CPU_X86_AMD_SEV",
    "amd-sev-es": "HW_CPU_X86_AMD_SEV_ES",
    "amd-sev-snp": "HW_CPU_X86_AMD_SEV_SNP",
    "intel-tdx": "HW_CPU_X86_INTEL_TDX",
}
"""The trait of each value of `hw:mem_encryption_model`."""


def get_model(extra_specs: Mapping[str, str], properties: Mapping[str, Any]) -> str | None:
    """Return the requested model, or None if the guest's memory is not encrypted. The flavor takes precedence."""
    if not is_true(extra_specs.get("hw:mem_encryption", properties.get("hw_mem_encryption"))):
        return None
    model = extra_specs.get("hw:mem_encryption_model") or properties.get("hw_mem_encryption_model") or "amd-sev"
    return str(model).strip().lower()
