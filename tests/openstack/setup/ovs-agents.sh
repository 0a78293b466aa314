# shellcheck shell=bash
# Neutron's Open vSwitch agent in place of OVN, with the iptables firewall and hybrid plugging on host1 and the
# openvswitch firewall on host2. These functions replace those of the same names.

PACKAGES+=(conntrack dnsmasq-base dnsmasq-utils iptables ebtables iputils-arping)

up_ovn() { :; }

up_neutron() {
    configure neutron neutron.conf kolla/neutron.conf every-service.conf
    once neutron-tables neutron-db-manage --config-file "$ETC/neutron.conf" upgrade heads
    serve neutron 9696 neutron.conf neutron.wsgi.api:application
    await_rabbitmq
    start neutron-rpc controller neutron-rpc-server --config-file "$ETC/neutron.conf"
    await_api neutron http://controller:9696
    await_keystone
    await has_neutron_agents
    populate networks
    ready Neutron
}

has_neutron_agents() { [ "$(sql -N neutron -e 'SELECT COUNT(*) FROM agents')" = 5 ]; }

up_network_agents() { # up_network_agents NUMBER
    local host=host$1 name firewalls=(iptables_hybrid openvswitch) config=$ETC/host$1-neutron.conf
    render neutron kolla/neutron-agents.conf | sed "s/@NUMBER@/$1/; s/@FIREWALL@/${firewalls[$1 - 1]}/" >"$config"
    await test -e "$STATE/done/neutron-tables"
    await curl --silent http://controller:9696 # an agent would lose its first requests
    start "$host-openvswitch" "$host" neutron-openvswitch-agent --config-file "$config"
    [ "$1" = 1 ] || return 0
    await_process "$host-openvswitch" on "$host" ovs-vsctl br-exists br-tun
    for name in dhcp l3 metadata; do start "$host-$name" "$host" "neutron-$name-agent" --config-file "$config"; done
}
