"""Loads options from the text of a configuration file."""

from kilonova.conf.load import load


def load_config(directory, text, overrides=None, **options):
    """Write a kilonova.conf into the directory, and load it without warnings."""
    path = directory / "kilonova.conf"
    path.write_text(text)
    return load([path], overrides, warn=False, **options)
