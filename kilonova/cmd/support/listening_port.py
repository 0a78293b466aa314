"""The check that `kilonova up` can listen on its port, made before anything is created."""

from __future__ import annotations

import errno
import socket

from kilonova.core import errors


class AddressInUse(errors.Conflict):
    code = "address_taken"
    message = "Port {port} of {host} is taken: stop what listens there, or choose another port with --port."


class AddressUnusable(errors.Invalid):
    code, message = "address_unusable", "Kilonova cannot listen on port {port} of {host}: {reason}."


def find_free_port(host: str, port: int) -> int:
    """Return `port` after checking that it is free on the host, or any free port if `port` is 0.

    Raises AddressInUse or AddressUnusable.
    """
    try:
        family, kind, protocol, _, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(address)
            probe.listen(1)  # with SO_REUSEADDR, `bind` succeeds on a port in use, and `listen` fails
            return int(probe.getsockname()[1])
    except UnicodeError as error:  # a label of the name is empty or too long
        raise AddressUnusable(host=host, port=port, reason="that is not a valid host name") from error
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise AddressInUse(host=host, port=port) from None
        reason = (error.strerror or str(error)).lower()
        raise AddressUnusable(host=host, port=port, reason=reason) from error
