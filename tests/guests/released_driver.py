"""The libvirt driver of an earlier release, in a process of its own, as one of two hosts.

As a script it runs with that release's code, so it imports only names that every supported release has.
"""

import os
import pickle
import subprocess
import sys
import traceback
from contextlib import contextmanager

import msgspec

from kilonova.rootless.client import RootlessNamespace
from kilonova.virt.driver import ImageData
from kilonova.virt.libvirt.driver import LibvirtDriver
from kilonova.virt.libvirt.host.connection import Connection
from kilonova.virt.libvirt.host.hypervisor import Hypervisor
from kilonova.virt.libvirt.settings import LibvirtSettings

_FIELDS = ("name", "instances_path", "socket_dir", "tpm_path", "peer_uri", "tap_prefix", "tap_owner")
_OF_THIS_RELEASE = ("hypervisor", "hosts", "close")


class _Pickler(pickle.Pickler):
    """Sends structs by their fields, as the bus does, so that the receiver drops those that it does not know."""

    def reducer_override(self, value):
        if isinstance(value, msgspec.Struct):
            return msgspec.convert, (msgspec.to_builtins(value), type(value))
        return NotImplemented


def _send(file, value):
    _Pickler(file).dump(value)
    file.flush()


class MixedDriver:
    """A driver that passes the calls for one host to the process of a release."""

    def __init__(self, driver, host, process):
        self._driver, self._host, self._process = driver, host, process

    def __getattr__(self, method):
        def call(*arguments):
            if method in _OF_THIS_RELEASE or arguments[0] != self._host:
                return getattr(self._driver, method)(*arguments)
            _send(self._process.stdin, (method, arguments))
            error, result = pickle.load(self._process.stdout)
            assert error is None, error
            return result

        return call


@contextmanager
def released_host(pair, name, rootless, environment, disk):
    """Let a release's driver run a host of a pair. disk: the contents of every image."""
    driver, host = pair.driver, pair.driver.hypervisor(name)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, __file__], env=os.environ | environment, **pipes) as process:
        fields = {field: getattr(host, field) for field in _FIELDS}
        _send(process.stdin, (fields, host.connection.uri, rootless.directory, disk))
        assert pickle.load(process.stdout).startswith(environment["PYTHONPATH"].split(":")[0])
        pair.driver = MixedDriver(driver, name, process)
        try:
            yield
        finally:
            pair.driver = driver


class _Images:
    def __init__(self, disk):
        self._disk = disk

    def image(self, _image):
        return ImageData("raw", "bare", len(self._disk), None, iter([self._disk]))


def _serve(requests, replies):
    fields, uri, namespace, disk = pickle.load(requests)
    settings = LibvirtSettings(virt_type="qemu", serial_enabled=True, swtpm_enabled=True, image_cache_interval=-1)
    run = RootlessNamespace(namespace).run
    host = Hypervisor(connection=Connection(uri), settings=settings, sources=_Images(disk), run=run, **fields)
    driver = LibvirtDriver([host])
    _send(replies, sys.modules["kilonova"].__file__)
    while requests.peek(1):
        method, arguments = pickle.load(requests)
        try:
            reply = None, getattr(driver, method)(*arguments)
        except Exception:
            reply = traceback.format_exc(), None
        _send(replies, reply)
    driver.close()


if __name__ == "__main__":
    _serve(sys.stdin.buffer, sys.stdout.buffer)
