"""A driver factory for an agent whose hypervisor does not answer until a file exists in its state directory."""

from kilonova.conf.load import ConfigError
from kilonova.virt.driver import HypervisorUnreachable
from kilonova.wiring.drivers import BUILTIN_DRIVERS

AWAKE = "hypervisor-is-awake"


def create(conf, directory, sources):
    if not (directory / AWAKE).exists():
        raise ConfigError("The hypervisor does not answer.") from HypervisorUnreachable()
    return BUILTIN_DRIVERS["simulated"](conf, directory, sources)
