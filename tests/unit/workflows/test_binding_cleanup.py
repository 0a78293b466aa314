"""The end of a live migration, as Neutron's agents see it."""

from unittest.mock import Mock, call

from kilonova.compute.servers.network import port_binding


def test_a_port_is_updated_after_its_old_binding_is_deleted():
    api = Mock()
    api.network.list_bindings.return_value = [
        {"host": "old", "status": "INACTIVE"},
        {"host": "new", "status": "ACTIVE"},
    ]
    api.network.list_bindings.return_value[1]["vif_details"] = {"ovs_hybrid_plug": False}
    port_binding.sync_bindings(api, Mock(host="new"), "port")
    assert api.network.mock_calls[1:] == [call.delete_binding("port", "old"), call.update_port("port", {})]
