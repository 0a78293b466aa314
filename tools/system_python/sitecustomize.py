"""With this directory in PYTHONPATH, any Python replaces itself with that of `.venv-system`."""

import os
import sys
from pathlib import Path

_ENVIRONMENT = Path(__file__).parents[2] / ".venv-system"

if Path(sys.prefix).name != _ENVIRONMENT.name:
    _python = str(_ENVIRONMENT / "bin/python")
    if not os.path.exists(_python):
        sys.exit(f"{_python} is missing. Run: make .venv-system/.done")
    os.execv(_python, [_python, *sys.orig_argv[1:]])
