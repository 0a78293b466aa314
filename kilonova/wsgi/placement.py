"""The WSGI entry point (`application`) of Placement, for gunicorn, uWSGI and other WSGI servers."""

from kilonova.wiring.placement import create_placement_app
from kilonova.wsgi.lazy_application import LazyApplication

application = LazyApplication("placement", create_placement_app, application="placement")
