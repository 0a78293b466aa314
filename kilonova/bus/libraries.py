"""The error for an installation without the optional libraries for RabbitMQ."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kilonova.conf.errors import ConfigError


@contextmanager
def needed_for(option: str) -> Iterator[None]:
    """Turn a failed import of the libraries into a ConfigError that names the option which needs them."""
    try:
        yield
    except ModuleNotFoundError as error:
        raise ConfigError(
            f"{option} needs the module {error.name}. Install Kilonova with the extra rabbitmq."
        ) from error
