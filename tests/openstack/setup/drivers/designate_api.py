"""Designate's WSGI application, with threads: its own module would need eventlet, which Designate does not install."""

import designate.cmd  # noqa: F401  selects threads
from designate.wsgi.api import application  # noqa: F401
