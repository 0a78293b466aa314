"""What Kilonova's services do with databases that are still a copy."""

import pytest
import webob

from kilonova.db.queries import takeover
from kilonova.sql.engine import Database
from kilonova.wiring import read_only


def test_an_api_refuses_changes_until_the_switch(nova, kilonova, monkeypatch):
    monkeypatch.setattr(read_only, "_CHECK_SECONDS", 0)
    kilonova.copy(nova)
    api = Database(kilonova.url_of("api"))
    app = read_only.while_copy(webob.Response(), api)

    def get_statuses():
        return [webob.Request.blank("/", method=method).get_response(app).status_int for method in ("GET", "DELETE")]

    assert get_statuses() == [200, 503]
    with pytest.raises(takeover.OnlyCopy):
        takeover.require_not_copy(api)
    with api.write() as connection:
        takeover.set_phase(connection, takeover.SWITCHED)
    assert get_statuses() == [200, 200]
    api.dispose()
