"""Assembly of an agent's access to the key manager."""

from __future__ import annotations

from functools import cache
from typing import Any

from kilonova.agent.image_signatures import ImageVerifier, SignatureSettings
from kilonova.agent.key_checks import KeyChecks
from kilonova.clients import keys
from kilonova.clients.images import Images
from kilonova.conf.errors import ConfigError
from kilonova.conf.settings import read_settings
from kilonova.wiring.service_users import ServiceUsers


def open_key_manager(conf: Any) -> keys.KeyManager | None:
    """Return the configured key manager, or None without the extra `keys`. It connects at its first use."""
    return keys.KeyManager(conf, cache(lambda: ServiceUsers(conf).get_tokens())) if keys.is_installed() else None


def create_key_checks(conf: Any, images: Images, driver: str) -> KeyChecks:
    """Create an agent's checks. Raises ConfigError if a real hypervisor's images are to be verified, but cannot be."""
    settings, manager = read_settings(SignatureSettings, conf), open_key_manager(conf)
    if manager is None and settings.verify_all and driver != "simulated":
        raise ConfigError(f"[glance] verify_glance_signatures is set, but {keys.NOT_INSTALLED}.")
    return KeyChecks(settings, ImageVerifier(manager, images, settings) if manager else None)
