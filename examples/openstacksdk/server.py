"""Creates a server, resizes it, prints its history, and deletes it."""

import openstack

cloud = openstack.connect()  # reads the credentials that `eval "$(kilonova env)"` has set
compute = cloud.compute

server = compute.create_server(
    name="from-python",
    flavor_id=compute.find_flavor("m1.tiny", ignore_missing=False).id,
    image_id=cloud.image.find_image("cirros-0.6.3-x86_64-disk", ignore_missing=False).id,
    networks=[{"uuid": cloud.network.find_network("private", ignore_missing=False).id}],
)
try:
    server = compute.wait_for_server(server)
    print(f"{server.name} is {server.status} at {server.addresses['private'][0]['addr']}")

    compute.resize_server(server, compute.find_flavor("m1.small", ignore_missing=False))
    server = compute.wait_for_server(server, status="VERIFY_RESIZE")
    compute.confirm_server_resize(server)
    server = compute.wait_for_server(server)
    print(f"Its flavor is now {server.flavor.original_name}")
    print("Its actions, newest first:", ", ".join(action.action for action in compute.server_actions(server)))
finally:
    compute.delete_server(server)
    compute.wait_for_delete(server)
