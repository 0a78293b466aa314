"""A test helper that updates attributes of the private network."""


def change_network(cloud, **values):
    (private,) = cloud.network.list_networks(name="private")
    cloud.network._update("network", private["id"], values, {})
    return private["id"]
