"""The WSGI entry point (`application`) of the Compute API, for gunicorn, uWSGI and other WSGI servers."""

from kilonova.wiring.compute_api import api_app
from kilonova.wsgi.lazy import Lazy, import_bus

import_bus()
application = Lazy("api", api_app)
