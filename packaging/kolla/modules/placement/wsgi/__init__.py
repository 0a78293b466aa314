"""Makes Kilonova's WSGI application read Placement's file."""

import os

os.environ.setdefault("KILONOVA_CONFIG", "/etc/placement/placement.conf")
