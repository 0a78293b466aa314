"""Postpones the import of modules that others import at their top, but do not use during a start."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from types import ModuleType
from typing import Any


@contextmanager
def deferred(*names: str) -> Iterator[None]:
    """Inside the block, `import name` gives a proxy, which imports the module when an attribute is first read.

    No other thread may import during the block. Afterwards the proxies are thread-safe, which those of
    `importlib.util.LazyLoader` are not in Python 3.11.
    """
    proxies = {name: _proxy(name) for name in names if name not in sys.modules}
    sys.modules.update(proxies)
    try:
        yield
    finally:
        for proxy in proxies.values():
            _unregister(proxy)


def _proxy(name: str) -> ModuleType:
    proxy = ModuleType(name)

    def read(attribute: str) -> Any:
        _unregister(proxy)
        value = vars(proxy)[attribute] = getattr(import_module(name), attribute)
        return value

    vars(proxy)["__getattr__"] = read
    return proxy


def _unregister(proxy: ModuleType) -> None:
    if sys.modules.get(proxy.__name__) is proxy:
        del sys.modules[proxy.__name__]
