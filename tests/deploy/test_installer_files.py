"""Separate processes start from the files that installers write. Libraries read many options only when they connect."""

import re
from pathlib import Path

import pytest

from tests.deploy.deployment import HOSTS, add_two_of_each, deployment
from tests.deploy.users_and_invariants import DeploymentUsers, find_inconsistencies
from tests.support.resources import create, delete, wait_for_status

FILES = sorted((Path(__file__).parents[1] / "unit/conf/installers").glob("*.conf"))


@pytest.mark.full
@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_a_server_boots_with_the_options_of_an_installer(file, tmp_path):
    def add_services(made):
        text = file.read_text().replace("127.0.0.1:1/identity", f"127.0.0.1:{made.ports.embedded}/identity")
        text = re.sub("(?m)^api_servers = .*", f"api_servers = http://127.0.0.1:{made.ports.embedded}/image", text)
        text = text.replace("password = secret", "password = service-secret")
        text = re.sub("(?m)^lock_path = .*", f"lock_path = {tmp_path}/locks", text)
        text = re.sub("(?m)^log_config_append = .*", "", text)
        # The deployment's addresses and directories come later, and so replace those of the file.
        made.config.write_text(f"{text}\n{made.config.read_text()}\n[DEFAULT]\ncompute_driver = fake.FakeDriver\n")
        add_two_of_each(made)

    with deployment("postgresql", tmp_path, services=add_services) as made:
        users = DeploymentUsers(made)
        users.settle_in(2 * HOSTS)
        server = create(users.demo)
        wait_for_status(users.demo, server, "ACTIVE")
        delete(users.demo, server)
        assert find_inconsistencies(users) == {}
