"""Separate processes send their notifications through RabbitMQ, where a listener gets them."""

import json
from contextlib import contextmanager

import kombu
import pytest

from tests.deploy.deployment import HOSTS, deployment
from tests.deploy.users_and_invariants import DeploymentUsers, clear
from tests.rabbitmq import virtual_host
from tests.support.resources import boot, create, image
from tests.support.waiting import wait_until

pytestmark = pytest.mark.full

OPTIONS = """
[DEFAULT]
compute_monitors = cpu.virt_driver
update_resources_interval = 2
[oslo_messaging_notifications]
driver = messagingv2
[notifications]
notification_format = versioned
notify_on_state_change = vm_and_task_state
"""


@contextmanager
def listen(transport_url):
    """Yield a function that waits for a number of notifications of a type, and returns their publishers and fields."""
    received = []

    def wait_for(event_type, count=1, **fields):
        def find():
            for queue in queues:
                while (delivery := queue.get(no_ack=True)) is not None:
                    message = json.loads(json.loads(delivery.body)["oslo.message"])
                    received.append(message | message["payload"]["nova_object.data"])
            return [row for row in received if row["event_type"] == event_type and fields.items() <= row.items()]

        wait_until(lambda: len(find()) >= count)
        return find()

    with kombu.Connection(transport_url.replace("rabbit", "amqp", 1)) as connection:
        exchange = kombu.Exchange("nova", "topic", durable=False)
        keys = ("versioned_notifications.info", "versioned_notifications.error")
        queues = [kombu.Queue(f"listener.{key}", exchange, key)(connection) for key in keys]
        for queue in queues:
            queue.declare()
        yield wait_for


def test_each_process_sends_its_notifications(tmp_path):
    with (
        virtual_host() as url,
        listen(url) as wait_for,
        deployment("postgresql", tmp_path, transport_url=url, more=OPTIONS) as made,
    ):
        users = DeploymentUsers(made)
        users.settle_in(2 * HOSTS)
        admin, hosts = users.admin, [f"node{agent}-0001" for agent in (1, 2)]
        assert len(wait_for("service.create", 2 * HOSTS, binary="nova-compute")) == 2 * HOSTS
        assert wait_for("service.create", binary="nova-scheduler")
        assert wait_for("service.create", topic="conductor")
        metrics = wait_for("metrics.update", host=hosts[0])[0]["metrics"]
        assert "cpu.percent" in {metric["nova_object.data"]["name"] for metric in metrics}

        server = boot(users.demo)
        users.demo.ok("PUT", f"/servers/{server['id']}", {"server": {"name": "other"}})
        assert wait_for("instance.create.end", uuid=server["id"])[0]["publisher_id"].startswith("nova-compute:node")
        assert wait_for("instance.update", display_name="other")[0]["old_display_name"] == server["name"]
        assert wait_for("instance.update", task_state="spawning")
        assert wait_for("scheduler.select_destinations.end")

        huge = {"name": "huge", "id": "huge", "ram": 64, "vcpus": 1, "disk": 100_000_000}
        admin.ok("POST", "/flavors", {"flavor": huge})
        failed = create(users.demo, flavorRef="huge")
        (error,) = wait_for("compute_task.build_instances.error", instance_uuid=failed)
        assert (error["priority"], error["reason"]["nova_object.data"]["exception"]) == ("ERROR", "no_valid_host")

        path = f"/os-aggregates/{admin.ok('POST', '/os-aggregates', {'aggregate': {'name': 'a'}})['aggregate']['id']}"
        for host in hosts:
            admin.ok("POST", f"{path}/action", {"add_host": {"host": host}})
        admin.ok("POST", f"{path}/images", {"cache": [{"id": image(admin)}]})
        assert wait_for("aggregate.cache_images.end")[0]["hosts"] == hosts
        progress = wait_for("aggregate.cache_images.progress", 2, images_cached=[image(admin)], total=2)
        assert ({row["host"] for row in progress}, [row["index"] for row in progress]) == (set(hosts), [1, 2])

        clear(users)
        (service,) = admin.get(f"/os-services?host={hosts[1]}")["services"]
        admin.ok("DELETE", f"/os-services/{service['id']}")
        assert wait_for("service.delete", uuid=service["id"])
        assert wait_for("aggregate.remove_host.end", hosts=hosts[:1])
