"""The WSGI entry point (`application`) of Placement, for gunicorn, uWSGI and other WSGI servers."""

from kilonova.wiring.placement import placement_app
from kilonova.wsgi.lazy import Lazy

application = Lazy("placement", placement_app, application="placement")
