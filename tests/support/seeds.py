"""Whether tests take random seeds, which only the last tier asks for."""

import os

RANDOM = bool(os.environ.get("KILONOVA_TEST_RANDOM"))
