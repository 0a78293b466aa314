"""Oddities of actions and faults, and what upgrades, archiving and operators have left in the databases."""

from tests.takeover.aging.catalogue import exists, is_active, of_cloud, of_server
from tests.takeover.aging.old_cloud import LONG_AGO, ZERO_UUID

_OLD = {"created_at": LONG_AGO, "deleted": 0}


def _add_action(server, name, event, **columns):
    """The action is the newest, so that the comparison reads its events."""
    owner = {key: server.row[key] for key in ("user_id", "project_id")}
    time = max(row["created_at"] for row in server.cell.select("instance_actions"))
    row = {"action": name, "request_id": f"req-{server.cloud.new_uuid()}", "start_time": time, "created_at": time}
    action = server.insert("instance_actions", **row | owner | columns)
    event = {"event": f"compute_{name}_instance", "start_time": LONG_AGO} | event
    server.cell.insert("instance_actions_events", action_id=action, **_OLD, **event)


@of_server("actions", exists)
def no_actions(server):
    for action in server.select("instance_actions"):
        server.cell.delete("instance_actions_events", action_id=action["id"])
    server.delete("instance_actions")


@of_server("actions.periodic")
def action_of_a_periodic_task(server):
    event = {"finish_time": LONG_AGO, "result": "Success", "host": server.host}
    _add_action(server, "stop", event, user_id=None, project_id=None)


@of_server("actions.unfinished")
def event_that_never_finished(server):
    _add_action(server, "reboot", {})


@of_server("actions.failed")
def event_with_traceback_and_without_host(server):
    event = {"finish_time": LONG_AGO, "result": "Error", "traceback": '  File "manager.py", line 1\n' * 900}
    _add_action(server, "start", event, message="Error")


@of_server("actions")
def actions_with_one_request_id(server):
    """A request that has failed and was compensated records two."""
    first = server.select("instance_actions")[0]
    server.cell.insert_like("instance_actions", first, action="stop", created_at=LONG_AGO, start_time=LONG_AGO)


@of_server("faults", is_active)
def faults_of_an_active_server(server):
    for code in (400, 500, 500):
        server.insert("instance_faults", code=code, message="No valid host was found.", details="", host="former")


@of_server("faults", lambda server: server.row["vm_state"] == "error")
def fault_with_null_columns(server):
    server.delete("instance_faults")
    server.insert("instance_faults", code=500, message=None, details=None, host=None)


@of_server("ec2")
def no_ec2_id(server):
    server.cell.delete("instance_id_mappings", uuid=server.uuid)
    server.expect(is_imported=True)


@of_server("ec2")
def two_ec2_ids(server):
    server.cell.insert("instance_id_mappings", uuid=server.uuid, **_OLD)


@of_server()
def expired_console_token(server):
    token = {"token_hash": server.uuid, "console_type": "novnc", "host": "former", "port": 5900, "expires": 1488362400}
    server.cell.insert("console_auth_tokens", instance_uuid=server.uuid, **token)


@of_server()
def security_group_of_nova_network(server):
    owner = {"project_id": server.row["project_id"], "user_id": server.row["user_id"]}
    group = server.cell.insert("security_groups", name=f"web-{server.uuid}", description="", **owner, **_OLD)
    server.insert("security_group_instance_association", security_group_id=group)
    server.cell.insert("security_group_rules", parent_group_id=group, protocol="tcp", from_port=80, to_port=80, **_OLD)
    server.insert("fixed_ips", address=f"192.0.2.{server.row['id']}", allocated=1, leased=1, reserved=0)


@of_cloud()
def marker_of_online_data_migrations(cloud):
    """`fill_virtual_interface_list` keeps its progress in a deleted server without a flavor."""
    owner = {"project_id": ZERO_UUID, "user_id": ZERO_UUID}
    for cell in (cloud.cell, cloud.cell0):
        cell.soft_delete("instances", id=cell.insert("instances", uuid=ZERO_UUID, created_at=LONG_AGO, **owner))
        for table in ("instance_extra", "instance_info_caches"):
            cell.soft_delete(table, id=cell.insert(table, instance_uuid=ZERO_UUID))
        cell.soft_delete("instance_id_mappings", id=cell.insert("instance_id_mappings", uuid=ZERO_UUID))
    marker = {"uuid": ZERO_UUID, "address": f"ff:ff:ff:ff:ff:ff/{ZERO_UUID}", "tag": cloud.servers[0].uuid}
    cloud.cell.insert("virtual_interfaces", instance_uuid=ZERO_UUID, **marker, **_OLD)


@of_cloud()
def marker_of_map_instances(cloud):
    """`cell_v2 map_instances` keeps its progress in a mapping, with spaces in the UUID."""
    marker = cloud.servers[0].uuid.replace("-", " ")
    cloud.api.insert("instance_mappings", instance_uuid=marker, project_id="INSTANCE_MIGRATION_MARKER")


@of_cloud()
def marker_of_request_spec_migration(cloud):
    """Newton's migration kept its progress in a spec that is a server's UUID."""
    cloud.api.insert("request_specs", instance_uuid=ZERO_UUID, spec=cloud.servers[0].uuid)


@of_cloud()
def mapping_of_an_archived_server(cloud):
    uuid = cloud.new_uuid()
    cloud.api.insert("instance_mappings", instance_uuid=uuid, project_id=cloud.project, cell_id=cloud.cell_id)
    cloud.expect("api", f"SELECT id FROM instance_mappings WHERE instance_uuid = '{uuid}'")


@of_cloud()
def mapping_of_a_request_over_quota(cloud):
    uuid = cloud.new_uuid()
    cloud.api.insert("instance_mappings", instance_uuid=uuid, project_id=cloud.project, created_at=LONG_AGO)
    cloud.expect("api", f"SELECT id FROM instance_mappings WHERE instance_uuid = '{uuid}'")


@of_cloud()
def request_spec_of_an_archived_server(cloud):
    model = max(cloud.api.select("request_specs"), key=lambda row: len(row["spec"]))
    cloud.api.insert_like("request_specs", model, instance_uuid=cloud.new_uuid())


@of_cloud()
def archived_rows(cloud):
    row = cloud.servers[0].row | {"uuid": cloud.new_uuid(), "id": 4711, "deleted": 4711, "deleted_at": LONG_AGO}
    cloud.cell.insert("shadow_instances", **row)
    cloud.cell.insert("shadow_instance_metadata", id=4711, instance_uuid=row["uuid"], key="a", value="b", deleted=4711)


@of_cloud()
def usage_audits(cloud):
    for day in range(1, 28):
        period = {"period_beginning": f"2017-02-{day:02} 00:00:00", "period_ending": f"2017-02-{day + 1:02} 00:00:00"}
        done = {"state": "DONE", "task_items": 3, "errors": 0} if day % 9 else {"state": "RUNNING"}
        cloud.cell.insert(
            "task_log", task_name="instance_usage_audit", host="former", message="", **period | done | _OLD
        )


@of_cloud()
def backup_table(cloud):
    cloud.cell.sql("CREATE TABLE instances_backup_2019 AS SELECT uuid, host FROM instances")


@of_cloud()
def table_of_sqlalchemy_migrate(cloud):
    """Databases from before Xena keep it beside Alembic's."""
    for database in (cloud.api, cloud.cell):
        database.sql("CREATE TABLE migrate_version (repository_id VARCHAR(250), repository_path TEXT, version INTEGER)")
        database.insert("migrate_version", repository_id="nova", repository_path="migrate_repo", version=422)


@of_cloud()
def column_that_was_never_dropped(cloud):
    """Nova's models lost it in Liberty, and its table kept it."""
    cloud.cell.sql("ALTER TABLE instances ADD COLUMN scheduled_at DATETIME")
    cloud.cell.sql(f"UPDATE instances SET scheduled_at = '{LONG_AGO}'")


@of_cloud()
def rows_of_removed_features(cloud):
    cell = cloud.cell
    cell.insert("networks", label="novanetwork", cidr="192.0.2.0/24", **_OLD)
    cell.insert("floating_ips", address="192.0.2.200", pool="nova", **_OLD)
    cell.insert("certificates", user_id=cloud.user, project_id=cloud.project, file_name="1.crt", **_OLD)
    cell.insert("agent_builds", hypervisor="xen", os="linux", architecture="x86_64", version="1", **_OLD)
    cell.insert("bw_usage_cache", start_period=LONG_AGO, uuid=cloud.new_uuid(), bw_in=1, bw_out=1, **_OLD)
    cell.insert("volume_id_mappings", uuid=cloud.new_uuid(), **_OLD)
    cell.insert("cells", name="child", transport_url="rabbit://former", is_parent=0, **_OLD)


@of_cloud()
def settings_left_in_the_cell(cloud):
    """The migrations to the API database have only marked them as deleted, or have left them."""
    cell, sizes = cloud.cell, {"memory_mb": 512, "vcpus": 1, "swap": 0}
    cell.soft_delete("instance_types", id=cell.insert("instance_types", name="m1.former", flavorid="9", **sizes))
    cell.soft_delete("key_pairs", id=cell.insert("key_pairs", name="former", user_id=cloud.user, type="ssh"))
    cell.soft_delete("aggregates", id=cell.insert("aggregates", name="former"))
    cell.insert("quota_usages", project_id=cloud.project, resource="cores", in_use=-3, reserved=0, **_OLD)


@of_cloud()
def placement_left_in_the_api_database(cloud):
    provider = cloud.api.insert("resource_providers", uuid=cloud.new_uuid(), name="former", generation=7)
    consumer = cloud.servers[0].uuid
    cloud.api.insert("allocations", resource_provider_id=provider, consumer_id=consumer, resource_class_id=0, used=9)
