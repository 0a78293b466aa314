"""Kilonova: an OpenStack-compatible compute control plane."""

import sys

from kilonova.core.aliases import MovedModuleFinder

__version__ = "0.2.0"

sys.meta_path.append(MovedModuleFinder())
