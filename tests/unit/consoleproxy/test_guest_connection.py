"""The console proxy's connection to a guest's console."""

import asyncio
import socket

import pytest

from kilonova.bus.consoles import ConsoleAddress
from kilonova.consoleproxy.guest_connection import connect


@pytest.mark.integration
def test_the_kernel_ends_the_connection_to_a_host_that_has_vanished():
    async def read_options(port):
        _, writer = await connect(ConsoleAddress("127.0.0.1", port))
        get = writer.get_extra_info("socket").getsockopt
        options = get(socket.SOL_SOCKET, socket.SO_KEEPALIVE), get(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT)
        writer.close()
        return options

    with socket.create_server(("127.0.0.1", 0)) as console:
        assert asyncio.run(read_options(console.getsockname()[1])) == (1, 60_000)
