"""Imports that happen at the first use of the imported name, so that a process starts without them.

    with lazy_imports.postpone():
        from kilonova.api.compute import app

Such a name is a placeholder until it is called or one of its attributes is read. So it can stand for a module, a
function, or a class that is only instantiated, but not for a constant, or for a class in `except` or `isinstance`.

The package may be upgraded under a running process, which must not load modules of the new version. So a process that
serves calls `load_postponed` at its start, or soon after it.
"""

from __future__ import annotations

import builtins
import sys
import threading
from collections import deque
from collections.abc import Collection, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType, SimpleNamespace
from typing import Any, Final

_JSONUTILS: Final = "oslo_serialization.jsonutils"
_STRUTILS: Final = "oslo_utils.strutils"  # compiles 300 regular expressions
RARELY_USED: Final[dict[str, tuple[str, ...]]] = {
    "keystonemiddleware.auth_token._cache": ("keystonemiddleware.auth_token._memcache_crypt",),
    "oslo_log.formatters": ("dateutil.tz", _JSONUTILS),
    "oslo_policy.policy": ("yaml", _JSONUTILS, _STRUTILS),
    "oslo_utils.imageutils.qemu": (_STRUTILS,),
    "oslo_utils.netutils": ("psutil",),
    "uvicorn": ("uvicorn.main.Server", "uvicorn.main.main", "uvicorn.main.run"),  # its command line
}
"""Modules of libraries, and the expensive modules that they import but need only in rare cases."""

_LOAD_TIMEOUT: Final = 10.0  # seconds

_import_now = builtins.__import__
_blocks: dict[int, Collection[str] | None] = {}  # the names to postpone, by the id of the importer's globals
_blocks_lock = threading.Lock()
_load_lock = threading.RLock()
_postponed: deque[_Placeholder] = deque()


class _Placeholder:
    """The result of `import module` or `from module import name`. Its first use replaces it in the importer."""

    def __init__(self, importer: dict[str, Any], module: str, name: str | None) -> None:
        vars(self).update(_importer=importer, _module=module, _name=name, _target=None)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._load(), name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._load(), name, value)

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        return self._load()(*arguments, **options)

    def _load(self) -> Any:
        if self._target is None:
            with _load_alone():
                module = _import_now(self._module, fromlist=[self._name] if self._name else [])
            target = vars(self)["_target"] = getattr(module, self._name) if self._name else module
            self._importer.update({name: target for name, value in self._importer.copy().items() if value is self})
        return self._target


@contextmanager
def _load_alone() -> Iterator[None]:
    """Let one thread import at a time: two that enter a library by different modules can see it half initialised.

    The wait is limited, because the other thread may wait for a module that this one is importing.
    """
    is_locked = _load_lock.acquire(timeout=_LOAD_TIMEOUT)
    try:
        yield
    finally:
        if is_locked:
            _load_lock.release()


def postpone() -> AbstractContextManager[None]:
    """Postpone the imports in the block, which must be at the top level of a module."""
    return _postpone_in(sys._getframe(1).f_globals, None)


def load_postponed() -> None:
    """Carry out all postponed imports of Kilonova's own modules, including those that these modules postpone."""
    while _postponed:
        _postponed.popleft()._load()


def postpone_in_libraries() -> None:
    """Postpone the imports in `RARELY_USED`. Only for Kilonova's own processes, before they import the libraries."""
    if _LibraryFinder not in sys.meta_path:
        sys.meta_path.insert(0, _LibraryFinder)


@contextmanager
def _postpone_in(importer: dict[str, Any], names: Collection[str] | None) -> Iterator[None]:
    """Postpone a module's imports of these dotted names, or of all, during the block."""
    global _import_now
    with _blocks_lock:
        if not _blocks:
            _import_now, builtins.__import__ = builtins.__import__, _import
        _blocks[id(importer)] = names
    try:
        yield
    finally:
        with _blocks_lock:
            del _blocks[id(importer)]
            if not _blocks:
                builtins.__import__ = _import_now


def _import(name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> Any:
    """Take the place of `__import__`, which the import statements of all threads call."""
    chosen = _blocks.get(id(globals), ())
    wanted = [f"{name}.{item}" for item in fromlist] if fromlist else [name]
    is_chosen = chosen is None or all(one in chosen for one in wanted)
    if not is_chosen or level or (not fromlist and "." in name):
        return _import_now(name, globals, locals, fromlist, level)
    placeholders = {item: _Placeholder(globals, name, item) for item in fromlist or [None]}
    if name.partition(".")[0] == "kilonova":
        _postponed.extend(placeholders.values())
    return SimpleNamespace(**placeholders) if fromlist else placeholders[None]


class _LibraryLoader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        with _postpone_in(vars(module), RARELY_USED[self.name]):
            super().exec_module(module)


class _LibraryFinder:
    """An import hook for the modules in `RARELY_USED`."""

    @staticmethod
    def find_spec(name: str, path: Sequence[str] | None = None, target: ModuleType | None = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path, target) if name in RARELY_USED else None
        if spec is None or type(spec.loader) is not SourceFileLoader:
            return None
        spec.loader = _LibraryLoader(name, spec.loader.path)
        return spec
