"""The WSGI entry point (`application`) of the Compute API, for gunicorn, uWSGI and other WSGI servers."""

from kilonova.wiring.compute_api import create_api_app
from kilonova.wsgi.lazy_application import LazyApplication, import_bus

import_bus()
application = LazyApplication("api", create_api_app)
