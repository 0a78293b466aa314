"""The WSGI entry point (`application`) of the Compute API, for gunicorn, uWSGI and other WSGI servers."""

from kilonova.takeover.gradual.fronts import create_compute_front
from kilonova.wiring.compute_api import create_api_app
from kilonova.wsgi.lazy_application import LazyApplication, import_bus

import_bus()
application = LazyApplication("api", lambda conf: create_api_app(conf, front=create_compute_front(conf)))
