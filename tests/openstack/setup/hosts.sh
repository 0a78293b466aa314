# shellcheck shell=bash
# The machines, the networks between them, and libvirt, Open vSwitch and SSH on the two hosts.
#
#   mgmt    198.51.100.0/24  all machines: APIs, broker, Ceph, migrations
#   fabric  203.0.113.0/24   the hosts: Neutron's tunnels
#   public  172.24.4.0/24    Neutron's external network, whose gateway is the controller

LIBVIRTD=(libvirtd)

up_machine() { # up_machine NAME
    local run=$STATE/machines/$1/run
    runs "$1" && return
    rm -rf "$run"
    spawn "$1" unshare --net --mount --uts --pid --kill-child --mount-proc bash "$SETUP/machine.sh" "$STATE" "$1" "$ROOT"
    await_process "$1" test -s "$run/machine"
}

up_networks() {
    local n network
    [ ! -e /sys/class/net/mgmt ] || return 0
    ip link add mgmt up type bridge
    ip address add "$CONTROLLER/24" dev mgmt
    ip link add public up type bridge
    ip address add 172.24.4.1/24 dev public
    ethtool --offload public tx off >/dev/null # see checksums.py
    for n in 1 2; do
        up_machine host$n
        for network in mgmt public; do
            ip link add $network$n up master $network type veth peer name $network netns "$(pid_of host$n)"
        done
        on host$n ip address add 198.51.100.$n/24 dev mgmt
        on host$n ip link set mgmt up
    done
    ip link add fabric netns "$(pid_of host1)" type veth peer name fabric netns "$(pid_of host2)"
}

up_switch() { # up_switch NUMBER: Open vSwitch with the userspace datapath, which needs no kernel module
    local host=host$1 network
    once "$host-ovs" on "$host" ovsdb-tool create /var/lib/openvswitch/conf.db
    start "$host-ovsdb" "$host" ovsdb-server /var/lib/openvswitch/conf.db --remote=punix:/run/openvswitch/db.sock \
        --remote=ptcp:6640:127.0.0.1
    await_process "$host-ovsdb" on "$host" ovs-vsctl --no-wait init
    # The userspace connection tracker of 3.1.0 sometimes aborts it, in conn_update_state. The monitor restarts it.
    start "$host-vswitchd" "$host" ovs-vswitchd --pidfile --monitor
    for network in fabric public; do
        on "$host" ovs-vsctl --may-exist add-br br-$network -- set Bridge br-$network datapath_type=netdev \
            -- --may-exist add-port br-$network $network
        on "$host" ip link set $network arp off up
    done
    # Tunnels of this datapath leave through a bridge that has the address of their end.
    on "$host" ip address replace "203.0.113.$1/24" dev br-fabric
    on "$host" ip link set br-fabric up
}

up_network_agents() { # up_network_agents NUMBER
    local host=host$1
    on "$host" ovs-vsctl set Open_vSwitch . \
        external_ids:{"system-id=00000000-0000-4000-8000-00000000000$1","hostname=$host"} \
        external_ids:ovn-{"remote=tcp:$CONTROLLER:6642",remote-probe-interval=0,bridge-mappings=public:br-public} \
        external_ids:ovn-{encap-type=geneve,"encap-ip=203.0.113.$1",bridge-datapath-type=netdev}
    # One gateway: two would watch each other with BFD, and fail over whenever the processors are busy.
    [ "$1" != 1 ] || on "$host" ovs-vsctl set Open_vSwitch . external_ids:ovn-cms-options=enable-chassis-as-gw
    start "$host-ovn" "$host" ovn-controller --pidfile unix:/run/openvswitch/db.sock
    start "$host-metadata" "$host" neutron-ovn-agent --config-file "$ETC/ovn-agent.conf"
}

define_ceph_secret() { # define_ceph_secret HOST
    echo "<secret><uuid>$FSID</uuid><usage type='ceph'><name>cinder</name></usage></secret>" >"$ETC/$1-secret.xml" &&
        ceph-authtool --print-key -n client.cinder /etc/ceph/ceph.client.cinder.keyring | tr -d '\n' >"$ETC/$1-secret" &&
        on "$1" virsh secret-define "$ETC/$1-secret.xml" &&
        on "$1" virsh secret-set-value "$FSID" --file "$ETC/$1-secret"
}

secure_libvirt() { :; } # see kolla.sh

up_libvirt() { # up_libvirt NUMBER
    local host=host$1 etc=$STATE/machines/host$1/etc
    render ssh ssh_config >"$etc/ssh/ssh_config"
    render ssh sshd_config >"$etc/ssh/sshd_config"
    echo "host_uuid = \"${FSID%?}$1\"" >"$etc/libvirt/libvirtd.conf"
    printf '%s\n' 'security_driver = "none"' 'namespaces = []' >"$etc/libvirt/qemu.conf"
    on "$host" install -d -o tss /var/lib/swtpm-localca # the package's own is hidden by each machine's /var/lib
    secure_libvirt "$host"
    start "$host-sshd" "$host" /usr/sbin/sshd -D -e
    start "$host-virtlogd" "$host" virtlogd
    start "$host-libvirtd" "$host" "${LIBVIRTD[@]}"
    await_process "$host-libvirtd" on "$host" virsh uri
    await test -e "$STATE/done/ceph-cinder-key"
    once "$host-secret" define_ceph_secret "$host"
}

up_host() { # up_host NUMBER
    local host=host$1
    up_switch "$1"
    together "up_network_agents $1" "up_libvirt $1"
    start "$host-checksums" "$host" python "$SETUP/checksums.py"
    ready "$host"
}

up_hosts() {
    install "$SETUP/qemu-system-x86_64" "$STATE/bin/"
    configure neutron ovn-agent.conf
    together "up_host 1" "up_host 2"
}
