"""The WSGI entry point (`application`) of the metadata service, for gunicorn, uWSGI and other WSGI servers."""

from kilonova.takeover.gradual.fronts import create_metadata_front
from kilonova.wiring.metadata import create_metadata_app
from kilonova.wsgi.lazy_application import LazyApplication, import_bus

import_bus()
application = LazyApplication(
    "metadata", lambda conf: create_metadata_app(conf, front=create_metadata_front(conf)), for_guests=True
)
