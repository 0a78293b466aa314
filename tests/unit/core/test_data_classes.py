"""Kilonova's `dataclass` gives classes that behave like those of the standard one."""

from __future__ import annotations

import copy
import dataclasses
import inspect
from dataclasses import KW_ONLY, InitVar, field
from itertools import product
from typing import ClassVar

import msgspec
import pytest

from kilonova.core.data_classes import dataclass

NAMES = ("frozen", "slots", "eq", "kw_only")
OPTIONS = [dict(zip(NAMES, values, strict=True)) for values in product((False, True), repeat=len(NAMES))]


def declare(decorate):
    @decorate
    class Host:
        """A host."""

        kinds: ClassVar[list[str]] = []
        name: str
        factor: InitVar[int] = 1
        tags: tuple[str, ...] = field(default_factory=tuple)
        secret: str = field(default="", repr=False, compare=False)
        fixed: int = field(default=7, init=False)
        _: KW_ONLY
        cores: int = 2

        def __post_init__(self, factor):
            object.__setattr__(self, "cores", self.cores * factor)

    return Host


def declare_plain(decorate):
    @decorate
    class Host:
        name: str
        cores: int = field(default=2, kw_only=True)
        factor: int = field(default=1, compare=False)
        tags: tuple[str, ...] = field(default_factory=tuple)
        secret: str = field(default="", repr=False, compare=False)

        def __post_init__(self):
            object.__setattr__(self, "cores", self.cores * self.factor)

    return Host


def observe(cls):
    """Return the result or the error of everything that a dataclass does."""
    host = cls(name="a", factor=3, secret="s")
    results = []
    for use in (
        lambda: repr(host),
        lambda: str(inspect.signature(cls)),
        lambda: repr(cls.__dataclass_params__),
        lambda: cls.__match_args__,
        lambda: (host == cls(name="a", cores=6), host != cls(name="b"), host == "a"),
        lambda: hash(host) == hash(cls(name="a", cores=6)),
        lambda: dataclasses.asdict(copy.deepcopy(host)),
        lambda: repr(dataclasses.replace(host, name="b", factor=2)),
        lambda: msgspec.json.encode(host),
        lambda: repr(cls("a")),
        lambda: cls(),
        lambda: setattr(host, "name", "b"),
        lambda: delattr(host, "name"),
    ):
        try:
            results.append(use())
        except (TypeError, AttributeError) as error:
            results.append(repr(error))
    return results


@pytest.mark.parametrize("options", OPTIONS, ids=lambda options: "-".join(filter(options.get, options)))
@pytest.mark.parametrize("declare", [declare, declare_plain])
def test_a_class_behaves_as_with_the_standard_decorator(declare, options):
    assert observe(declare(dataclass(**options))) == observe(declare(dataclasses.dataclass(**options)))


def test_a_method_is_generated_at_its_first_use():
    cls = declare(dataclass)
    assert not inspect.isfunction(vars(cls)["__init__"])
    cls("a")
    assert inspect.isfunction(vars(cls)["__init__"])
    assert not inspect.isfunction(vars(cls)["__repr__"])


@pytest.mark.parametrize("decorate", [dataclass, dataclasses.dataclass])
def test_a_subclass_inherits_the_fields_and_must_be_frozen_like_its_base(decorate):
    base = declare(dataclass(frozen=True))
    child = decorate(frozen=True)(type("Child", (base,), {"__annotations__": {"zone": "str"}, "zone": "z"}))
    assert repr(child("a")) == "Child(name='a', tags=(), fixed=7, cores=2, zone='z')"
    with pytest.raises(TypeError, match="frozen"):
        decorate(type("Thawed", (base,), {}))


def test_the_methods_of_a_class_itself_stay():
    assert repr(dataclass(type("Own", (), {"__repr__": lambda self: "own"}))()) == "own"
