"""A TCP relay on loopback that can fall silent, like a frozen server or a proxy that has lost its backend."""

import socket
import threading
from contextlib import suppress


class Relay:
    """Passes connections on to a server. Its kernel keeps acknowledging whatever the relay does not pass on.

    server: the address for new connections.
    only: if set, all data but this message is dropped.
    accepted: the number of connections so far.
    """

    def __init__(self, host, port):
        self.server, self.only, self.accepted = (host, port), None, 0
        self._flows, self._epoch, self._closed = threading.Event(), 0, False
        self._flows.set()
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        self._sockets = [self._listener]
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def freeze(self):
        """Hold back the data of all connections, old and new, until `thaw`."""
        self._flows.clear()

    def thaw(self):
        self._flows.set()

    def abandon(self):
        """Drop all further data of the existing connections, without closing either end. New connections work."""
        self._epoch += 1

    def close(self):
        self._closed = True
        self._flows.set()
        for each in self._sockets:
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def _accept(self):
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                self.accepted += 1
                self._sockets.append(client)
                threading.Thread(target=self._connect, args=(client, self._epoch), daemon=True).start()

    def _connect(self, client, epoch):
        self._flows.wait()
        if not self._closed:
            server = socket.create_connection(self.server)
            self._sockets.append(server)
            threading.Thread(target=self._pass, args=(server, client, epoch), daemon=True).start()
            self._pass(client, server, epoch)

    def _pass(self, source, sink, epoch):
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(65536):
                self._flows.wait()
                if epoch == self._epoch and self.only in (None, data):
                    sink.sendall(data)
        self._flows.wait()
        if epoch == self._epoch:
            with suppress(OSError):
                sink.shutdown(socket.SHUT_RDWR)
