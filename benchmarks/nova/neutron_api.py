"""Neutron's WSGI application, with its mappers configured. Without service plug-ins, the first port list would fail."""

from neutron.wsgi.api import application  # isort: skip
from neutron.db.models import port_forwarding
from sqlalchemy import orm

__all__ = ["application", "port_forwarding"]

orm.configure_mappers()
