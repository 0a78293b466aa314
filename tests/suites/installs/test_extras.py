"""The extras work with their lowest and their newest versions, each without the others.

`libvirt` and `mysqlclient` are left out: they are compiled against the headers of the host's libraries.
"""

import pytest

from tests.ports import free_port
from tests.suites.installs import unlocked
from tests.suites.programs import Shell, without

pytestmark = pytest.mark.full

_CONNECT = """
from kilonova.sql.engine import Database
from kilonova.sql.error_kinds import is_unreachable
try:
    with Database("{}://nobody@127.0.0.1:{{port}}/none").read():
        raise SystemExit("connected")
except Exception as error:
    assert is_unreachable(error), repr(error)
"""
USES = {
    "postgresql": _CONNECT.format("postgresql"),
    "mysql": _CONNECT.format("mysql"),
    "rabbitmq": """
import kilonova.bus.oslo_notifier
from kilonova.bus.amqp import build_messaging_options
from kilonova.conf.load import load
options = build_messaging_options(load([], dict(transport_url="rabbit://127.0.0.1:{port}/")))
assert options.control_exchange == "kilonova"
""",
    "volumes": """
import pathlib
from kilonova.virt.libvirt.storage import os_brick_volumes
assert os_brick_volumes._load(pathlib.Path.cwd()).InitiatorConnector.factory("ISCSI", None).connect_volume
""",
    "keys": """
from cursive import certificate_utils, signature_utils
from kilonova.conf.load import load
from kilonova.wiring.key_manager import open_key_manager
assert type(open_key_manager(load([]))._backend).__name__ == "BarbicanKeyManager"
assert signature_utils.SignatureKeyType.lookup("RSA-PSS").create_verifier and certificate_utils.is_issuer
""",
    "ports": """
import os_vif.objects
import kilonova.virt.libvirt.network.os_vif_ports
from vif_plug_ovs import ovs, privsep
os_vif.objects.register_all()
assert ovs.OvsPlugin.load("ovs").describe().vif_info and privsep.vif_plug.set_client_mode
""",
    "tracing": """
import os
os.environ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"] = "http://127.0.0.1:{port}/v1/traces"
from kilonova.core.tracing_sdk import create_tracer
assert create_tracer("test").start("request", "SERVER", None, dict()).traceparent.startswith("00-")
""",
    "pytest": """
import pathlib, pytest
pathlib.Path("test_boot.py").write_text('''
def test_boot(cloud):
    server = cloud.create_server("a", image="cirros-0.6.3-x86_64-disk", flavor="m1.nano", network="private", wait=True)
    assert server.status == "ACTIVE"
''')
raise SystemExit(pytest.main(["test_boot.py"]))
""",
}
"""A program for each extra. port: one on which nothing listens."""


@pytest.mark.parametrize("lowest", [True, False], ids=["lowest", "newest"])
@pytest.mark.parametrize("extra", sorted(unlocked.PROJECT["optional-dependencies"].keys() - {"libvirt", "mysqlclient"}))
def test_an_extra_can_be_used(tmp_path, wheel, extra, lowest):
    shell, requirements = Shell(tmp_path, without("VIRTUAL_ENV")), unlocked.PROJECT["optional-dependencies"][extra]
    python = tmp_path / "venv/bin/python"
    shell(unlocked.UV, "venv", "--python", unlocked.find_python(unlocked.OLDEST if lowest else unlocked.NEWEST), "venv")
    direct = ["--resolution=lowest-direct", *unlocked.PROJECT["dependencies"], *requirements] if lowest else []
    shell(unlocked.UV, "pip", "install", "--python", python, f"{wheel}[{extra}]", *direct)
    wanted = unlocked.lower_bounds(requirements) if lowest else unlocked.newest_versions(shell, requirements, python)
    assert unlocked.installed_versions(shell, requirements, python) == wanted
    shell(python, "-c", USES[extra].format(port=free_port()))
