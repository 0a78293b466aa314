"""What Kilonova's services do with databases that are still a copy."""

import pytest
import webob

from kilonova.db.queries import takeover
from kilonova.sql.engine import Database
from kilonova.wiring import read_only


def get_statuses(app):
    return [webob.Request.blank("/", method=method).get_response(app).status_int for method in ("GET", "DELETE")]


def test_an_api_refuses_changes_from_the_first_pass_until_the_switch(nova, kilonova, monkeypatch):
    monkeypatch.setattr(read_only, "_CHECK_SECONDS", 0)
    api = Database(kilonova.url_of("api"))
    early = read_only.while_copy(webob.Response(), api)
    assert get_statuses(early) == [200, 200]
    kilonova.copy(nova)
    late = read_only.while_copy(webob.Response(), api)

    assert get_statuses(early) == get_statuses(late) == [200, 503]
    with pytest.raises(takeover.OnlyCopy):
        takeover.require_not_copy(api)
    with api.write() as connection:
        takeover.set_phase(connection, takeover.SWITCHED)
    assert get_statuses(early) == get_statuses(late) == [200, 200]
    api.dispose()
