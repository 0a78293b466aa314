"""Arguments that cannot be sent, and responses that cannot be read, cause a LabError."""

import io
import socket
import uuid
from unittest.mock import Mock

import pytest

from kilonova.testing import lab as lab_module
from kilonova.testing.lab import Lab, LabError

pytestmark = pytest.mark.integration


@pytest.fixture
def lab(monkeypatch):
    monkeypatch.setattr(Lab, "_log_in", lambda _: "token")
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        yield Lab(f"http://127.0.0.1:{closed.getsockname()[1]}", {})


@pytest.mark.parametrize(
    ("options", "words"),
    [({"seed": uuid.UUID(int=1)}, "as JSON"), ({"cloud_file": 3}, "be a path"), ({"cloud_file": "\0"}, "be a path")],
)
def test_an_option_of_the_wrong_type_is_refused(lab, options, words):
    with pytest.raises(LabError, match=words), lab.new_cloud(**options):
        pass


@pytest.mark.parametrize("path", ["/a b", "/é", "compute"])
def test_a_path_that_makes_no_url_is_refused(lab, path):
    with pytest.raises(LabError, match="not a valid URL"):
        lab.inspect(path)


def test_a_response_that_is_not_json_is_named(lab, monkeypatch):
    response = io.BytesIO(b"# HELP")
    response.headers = {}
    monkeypatch.setattr(lab_module, "_WITHOUT_PROXY", Mock(open=Mock(return_value=response)))
    with pytest.raises(LabError, match="/metrics is not JSON"):
        lab.inspect("/metrics")


def test_a_name_that_is_not_unicode_is_left_to_the_server(lab, monkeypatch):
    monkeypatch.setattr(Lab, "call", call := Mock())
    lab.restore("\udcff")
    call.assert_called_once_with("POST", "/snapshots/%ED%B3%BF/restore")
