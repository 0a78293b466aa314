"""Every method of these clients has a case."""

import importlib

import pytest

from kilonova.clients.accelerators import HttpAccelerators
from kilonova.clients.identity import HttpIdentity
from kilonova.clients.images import HttpImages
from kilonova.clients.network import HttpNetwork
from kilonova.clients.shares import HttpShares
from kilonova.clients.volumes import HttpVolumes

CLIENTS = {
    "accelerators": HttpAccelerators,
    "identity": HttpIdentity,
    "images": HttpImages,
    "network": HttpNetwork,
    "shares": HttpShares,
    "volumes": HttpVolumes,
}


@pytest.mark.parametrize("service", CLIENTS)
def test_every_method_has_a_case(service):
    module, client = importlib.import_module(f"tests.contract.clients.test_{service}"), CLIENTS[service]
    cases = [case for name, case in vars(module).items() if name.startswith("test_")]
    covered = {name for case in cases for owner, name in getattr(case, "covers", ()) if owner is client}
    assert {name for name in dir(client) if not name.startswith("_")} - covered == set()
