"""WSGI applications for other HTTP servers: `application` in `kilonova.wsgi.compute`, `.placement` and `.metadata`.

The environment variable KILONOVA_CONFIG names their configuration files.
"""

from kilonova.core import lazy_imports

lazy_imports.postpone_in_libraries()
