"""The standard `dataclass` decorator, except that a method is generated when it is first used.

The standard one compiles up to six methods for each class, which takes a millisecond. A process declares hundreds of
classes, and calls few of these methods. The classes are ordinary dataclasses for `fields`, `replace` and msgspec.
"""

from __future__ import annotations

import copy
import dataclasses
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, Final

__all__ = ["dataclass"]

_NO_METHODS: Final = {"init": False, "repr": False, "eq": False, "frozen": False}
_GENERATED: Final = frozenset(
    ("__init__", "__repr__", "__eq__", "__hash__", "__setattr__", "__delattr__", "__getstate__", "__setstate__")
)


class _PendingMethod:
    """A descriptor that replaces itself with the method that `generate` returns. Several threads may do that."""

    def __init__(self, cls: type, name: str, generate: Callable[[Any, str], Any]) -> None:
        self._cls, self._name, self._generate = cls, name, generate

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        method = self._generate(self._cls, self._name)
        setattr(self._cls, self._name, method)
        return method.__get__(instance, owner)


def _generate_standard(cls: Any, name: str, **options: bool) -> Any:
    """Return a method that the standard decorator generates, with these options, for a class with the same fields."""
    fields = {name: copy.copy(field) for name, field in cls.__dataclass_fields__.items()}
    namespace = {
        "__annotations__": {name: field.type for name, field in fields.items()},
        **{name: getattr(cls, name) for name in ("__module__", "__qualname__", "__doc__")},
        **({"__post_init__": None} if hasattr(cls, "__post_init__") else {}),
    }
    return vars(dataclasses.dataclass(**_NO_METHODS | options)(type(cls.__name__, (), namespace | fields)))[name]


def _generate_init(cls: Any, name: str) -> Any:
    """Return `__init__`. For a frozen class, the standard decorator would compile two more methods with it."""
    fields, is_frozen = dataclasses.fields(cls), cls.__dataclass_params__.frozen
    if len(fields) < len(cls.__dataclass_fields__) or not all(field.init and field.name != "self" for field in fields):
        return _generate_standard(cls, name, init=True, frozen=is_frozen, slots="__slots__" in vars(cls))
    scope: dict[str, Any] = {"__name__": cls.__module__, "_SET": object.__setattr__, "_FACTORY": _Factory()}
    positional, keywords, body = ["self"], ["*"], []
    for field in fields:
        parameter = value = field.name
        if field.default_factory is not dataclasses.MISSING:
            scope[f"_NEW_{field.name}"] = field.default_factory
            parameter, value = f"{field.name}=_FACTORY", f"_NEW_{field.name}() if {value} is _FACTORY else {value}"
        elif field.default is not dataclasses.MISSING:
            scope[f"_DEFAULT_{field.name}"] = field.default
            parameter = f"{field.name}=_DEFAULT_{field.name}"
        (keywords if field.kw_only else positional).append(parameter)
        body.append(f"_SET(self, {field.name!r}, {value})" if is_frozen else f"self.{field.name} = {value}")
    body.append("self.__post_init__()" if hasattr(cls, "__post_init__") else "pass")
    exec(f"def {name}({', '.join(positional + keywords if keywords[1:] else positional)}): {'; '.join(body)}", scope)
    method = scope[name]
    method.__qualname__ = f"{cls.__qualname__}.{name}"
    method.__annotations__ = {field.name: field.type for field in fields} | {"return": None}
    return method


class _Factory:
    """The default of a parameter whose field has a factory."""

    def __repr__(self) -> str:
        return "<factory>"


def _freeze(cls: Any, slots: bool) -> None:
    names = [field.name for field in dataclasses.fields(cls)]

    def set_attribute(self: Any, name: str, value: object) -> None:
        if type(self) is cls or name in names:
            raise dataclasses.FrozenInstanceError(f"cannot assign to field {name!r}")
        super(cls, self).__setattr__(name, value)

    def delete_attribute(self: Any, name: str) -> None:
        if type(self) is cls or name in names:
            raise dataclasses.FrozenInstanceError(f"cannot delete field {name!r}")
        super(cls, self).__delattr__(name)

    cls.__setattr__, cls.__delattr__ = set_attribute, delete_attribute
    if slots:  # `copy` and `pickle` would assign them
        cls.__getstate__, cls.__setstate__ = _get_state, _set_state


def _get_state(self: Any) -> list[Any]:
    return [getattr(self, field.name) for field in dataclasses.fields(self)]


def _set_state(self: Any, state: list[Any]) -> None:
    for field, value in zip(dataclasses.fields(self), state, strict=True):
        object.__setattr__(self, field.name, value)


def _decorate(cls: Any = None, /, **options: bool) -> Any:
    if cls is None:
        return partial(_decorate, **options)
    is_plain = options.keys() <= {"frozen", "slots", "eq", "kw_only"} and _GENERATED.isdisjoint(vars(cls))
    if not is_plain or dataclasses.is_dataclass(cls):  # the standard decorator has rules for these cases
        return dataclasses.dataclass(**options)(cls)
    frozen, slots, eq = options.get("frozen", False), options.get("slots", False), options.get("eq", True)
    cls.__doc__ = cls.__doc__ or cls.__name__  # or else it would be derived from the signature
    cls = dataclasses.dataclass(**options | _NO_METHODS)(cls)
    parameters = cls.__dataclass_params__
    parameters.init, parameters.repr, parameters.eq, parameters.frozen = True, True, eq, frozen
    cls.__init__ = _PendingMethod(cls, "__init__", _generate_init)
    cls.__repr__ = _PendingMethod(cls, "__repr__", partial(_generate_standard, repr=True))
    if eq:
        cls.__eq__ = _PendingMethod(cls, "__eq__", partial(_generate_standard, eq=True))
        cls.__hash__ = (
            _PendingMethod(cls, "__hash__", partial(_generate_standard, unsafe_hash=True)) if frozen else None
        )
    if frozen:
        _freeze(cls, slots)
    return cls


if TYPE_CHECKING:
    from dataclasses import dataclass
else:
    dataclass = _decorate
