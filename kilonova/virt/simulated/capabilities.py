"""The `COMPUTE_` traits of a simulated host."""

from __future__ import annotations

_ALWAYS = frozenset(f"COMPUTE_{name}" for name in (
    "ACCELERATORS", "ADDRESS_SPACE_EMULATED", "ADDRESS_SPACE_PASSTHROUGH", "DEVICE_TAGGING", "IMAGE_TYPE_AKI",
    "IMAGE_TYPE_AMI", "IMAGE_TYPE_ARI", "IMAGE_TYPE_ISO", "IMAGE_TYPE_QCOW2", "IMAGE_TYPE_RAW", "MEM_BACKING_FILE",
    "NET_ATTACH_INTERFACE", "NET_ATTACH_INTERFACE_WITH_TAG", "NET_VIF_MODEL_VIRTIO", "REMOTE_MANAGED_PORTS",
    "RESCUE_BFV", "SECURITY_STATELESS_FIRMWARE", "STORAGE_BUS_VIRTIO", "STORAGE_VIRTIO_FS", "TRUSTED_CERTS",
    "VOLUME_ATTACH", "VOLUME_ATTACH_WITH_TAG", "VOLUME_EXTEND", "VOLUME_MULTI_ATTACH",
))  # fmt: skip

_NUMA = frozenset({"COMPUTE_SOCKET_PCI_NUMA_AFFINITY"})
_TPM = frozenset(f"COMPUTE_SECURITY_TPM_{name}" for name in (
    "1_2", "2_0", "CRB", "TIS", "SECRET_SECURITY_USER", "SECRET_SECURITY_HOST", "SECRET_SECURITY_DEPLOYMENT",
))  # fmt: skip


def list_capabilities(*, numa: bool, tpm: bool) -> frozenset[str]:
    """Return the traits of a host with or without NUMA cells and emulated TPMs."""
    return _ALWAYS.union(_NUMA if numa else (), _TPM if tpm else ())
