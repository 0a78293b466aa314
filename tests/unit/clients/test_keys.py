"""The errors of the key manager's client. tests/openstack has the tests with Barbican."""

from unittest.mock import Mock

import pytest

from kilonova.clients.keys import KeyForbidden, KeyManager, KeyMissing, KeyUnreadable
from kilonova.clients.rest import RemoteUnavailable
from kilonova.core import context, ids


class HttpError(Exception):
    def __init__(self, status_code):
        self.status_code = status_code


def read_with_status(status):
    """Read a secret from a back end that hides the HTTP error behind its own, as castellan does."""

    def get(_ctx, _secret):
        try:
            raise HttpError(status)
        except HttpError:
            raise RuntimeError("Key manager error") from None

    keys = KeyManager(Mock(), Mock())
    keys._backend = Mock(get=get)
    with pytest.raises((KeyUnreadable, RemoteUnavailable)) as raised:
        keys.read_own(ids.new_uuid())
    return type(raised.value)


def test_only_a_failure_of_the_key_manager_is_worth_a_retry():
    expected = {400: KeyUnreadable, 401: KeyForbidden, 403: KeyForbidden, 404: KeyMissing, 503: RemoteUnavailable}
    assert {status: read_with_status(status) for status in expected} == expected


@pytest.mark.parametrize("secret", ["../orders/1", "http://127.0.0.1/v1/secrets/1"])
def test_a_secret_is_named_only_by_its_uuid(secret):
    with pytest.raises(KeyMissing, match="is not the UUID of a secret"):
        KeyManager(Mock(), Mock()).read_own(secret)


def test_a_refusal_names_both_the_administrator_and_the_service_user(monkeypatch):
    monkeypatch.setattr(context, "current", lambda: Mock(auth_token="token", is_admin=True))
    keys = KeyManager(Mock(), Mock())
    keys._backend = Mock(get=Mock(side_effect=HttpError(403)))
    with pytest.raises(KeyForbidden, match=r"denies the compute service access to .*, and has refused the user too"):
        keys.read(ids.new_uuid())
