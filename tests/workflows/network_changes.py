"""Network changes, for several test modules."""


def change_network(cloud, **values):
    (private,) = cloud.network.list_networks(name="private")
    cloud.network._update("network", private["id"], values, {})
    return private["id"]
