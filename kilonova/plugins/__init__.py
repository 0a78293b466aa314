"""Re-exports of the public API for plug-ins: `scheduler` for scheduler plug-ins, `driver` for hypervisor drivers."""
