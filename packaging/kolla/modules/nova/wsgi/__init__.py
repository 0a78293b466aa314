"""Makes Kilonova's WSGI applications read Nova's files."""

import os
from pathlib import Path

_FILES = [Path("/etc/nova/nova.conf"), *sorted(Path("/etc/nova/nova.conf.d").glob("*.conf"))]
os.environ.setdefault("KILONOVA_CONFIG", os.pathsep.join(map(str, _FILES)))
