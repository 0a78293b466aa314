"""Settings dataclasses take their defaults and values from options."""

from dataclasses import dataclass

import pytest

from kilonova.conf.load import load
from kilonova.conf.settings import option, read_settings


@dataclass(frozen=True)
class Settings:
    instances: int = option("quota.instances")
    cpu_models: tuple[str, ...] = option("libvirt.cpu_models")


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("", Settings(10, ())),
        ("[quota]\ninstances = 0\n[libvirt]\ncpu_models = a,b\n", Settings(0, ("a", "b"))),
        ("[quota]\ninstances =\n", Settings(10, ())),
    ],
    ids=["absent", "set", "empty"],
)
def test_an_option_without_a_value_keeps_its_default(tmp_path, text, expected):
    path = tmp_path / "kilonova.conf"
    path.write_text(text)
    assert read_settings(Settings, load([path])) == expected


def test_a_computed_value_replaces_that_of_the_option():
    assert read_settings(Settings, load(), instances=3) == Settings(3, ())
