"""What the commands do with a file that names a broker, in an installation without the extra rabbitmq."""

import subprocess
import sys

import pytest

from tests.takeover.offline import Kilonova, locate

pytestmark = pytest.mark.integration

PROGRAM = """
import sys
sys.modules.update(dict.fromkeys(("amqp", "kombu", "oslo_messaging")))
from kilonova.cmd.main import script
script()
"""
NOTIFICATIONS = "[oslo_messaging_notifications]\ndriver = messagingv2\n"
REMEDY = "Install Kilonova with the extra rabbitmq."


def run(*words):
    done = subprocess.run([sys.executable, "-c", PROGRAM, *words], capture_output=True, text=True, timeout=120)
    assert "Traceback" not in done.stdout + done.stderr, done.stdout + done.stderr
    return done.returncode, done.stdout + done.stderr


def test_a_file_can_be_checked(tmp_path):
    (file := tmp_path / "nova.conf").write_text(f"[DEFAULT]\ntransport_url = rabbit://127.0.0.1:9/\n{NOTIFICATIONS}")
    code, printed = run("config", "check", file)
    assert (code, printed.splitlines()[-1]) == (0, "applied: 2")


def test_a_service_names_the_extra(tmp_path):
    file = Kilonova(tmp_path / "kilonova.conf", locate(tmp_path)).create().file
    code, printed = run("scheduler", "--config-file", file)
    assert code == 1
    assert "transport_url needs the module" in printed
    assert REMEDY in printed


def test_notifications_name_the_extra(tmp_path):
    (file := tmp_path / "cloud.conf").write_text(NOTIFICATIONS)
    code, printed = run("up", "--state-dir", tmp_path / "state", "--port", "0", "--config-file", file)
    assert code == 1
    assert "driver needs the module" in printed
    assert REMEDY in printed
