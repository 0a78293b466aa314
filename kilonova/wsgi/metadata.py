"""The WSGI entry point (`application`) of the metadata service, for gunicorn, uWSGI and other WSGI servers."""

from kilonova.wiring.metadata import create_metadata_app
from kilonova.wsgi.lazy_application import LazyApplication, import_bus

import_bus()
application = LazyApplication("metadata", create_metadata_app, for_guests=True)
