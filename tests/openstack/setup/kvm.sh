# shellcheck shell=bash
# The variant whose hosts are emulated machines with KVM, systemd and AppArmor, set up with the commands of the manual.
# These functions replace those of the same names. Cinder has LVM with iSCSI and NVMe/TCP, and NFS, in place of Ceph.
# The agent of host1 runs as root. That of host2 does not, and uses multipath.

# shellcheck source=/dev/null
. "$SETUP/manual.sh" && . "$SETUP/kvm-machines.sh"

PACKAGES+=(nfs-ganesha nfs-ganesha-vfs)
NEUTRON_TEMPLATES=(kvm/neutron.conf)
CINDER_TEMPLATES=(kvm/cinder.conf)
VOLUME_TYPES=(iscsi nfs nvme)
KILONOVA_PROCESSES=(kn-{placement,api,metadata,consoleproxy,conductor,scheduler})

install_variant() { "$SETUP/kvm-image" "$IMAGE"; }

list_extra_options() { # Members may name a host, because each host has tests of its own.
    echo '"compute:servers:create:requested_destination": "role:member"' >"$ETC/policy.yaml"
    render kilonova kvm/controller.conf
}

prepare_cinder() { # The controller's kernel has no NFS client, so Cinder finds the export's directory mounted already.
    local point program
    point=$STATE/state/cinder/mnt/$(printf %s "$CONTROLLER:/volumes" | md5sum | cut -c -32)
    mkdir -p "$STATE/state/nfs" "$point" /var/lib/nfs/ganesha
    mountpoint -q "$point" || mount -n --bind "$STATE/state/nfs" "$point"
    configure ganesha ganesha.conf
    start nfs controller ganesha.nfsd -F -L STDOUT -p /run/ganesha.pid -f "$ETC/ganesha.conf"
    for program in on-storage cinder-rtstool lv{m,s,change,create,display,extend,remove} vgs pvs; do
        ln -sf "$SETUP/on-storage" "$STATE/bin/$program"
    done
    ln -sf /usr/bin/true "$STATE/bin/mount.nfs"
    START_VARIABLES=("PYTHONPATH=$SETUP/drivers")
}

await_storage() { await test -e "$STATE/done/volume-groups"; }

step() { once "$1" "$SELF" --inside "${@:2}"; }             # `once` in a new shell, which stops at the first failure
type_on() { on "$1" sh -ec "cd /usr/src/kilonova; $(cat)"; } # type_on HOST: runs the commands on stdin in the checkout
put() { on "$1" install -D -m "$2" /dev/stdin "$3"; }     # put HOST MODE FILE

prepare_host() { # prepare_host NUMBER: what the installer of Debian and the operator's tools would give each machine
    put "host$1" 644 /etc/hosts </etc/hosts
    put "host$1" 644 /etc/kilonova/ca.pem <"$ETC/ca.pem"
    type_on "host$1" <<END
echo InitiatorName=iqn.2000-01.com.example:host$1 >/etc/iscsi/initiatorname.iscsi
echo nqn.2014-08.org.nvmexpress:uuid:00000000-0000-4000-8000-00000000000$1 >/etc/nvme/hostnqn
printf '%s\n' '[Match]' Name=eth[23] '[Link]' RequiredForOnline=no '[Network]' LinkLocalAddressing=no KeepMaster=yes \
    >/etc/systemd/network/external.network
networkctl reload
$(host_manual '1. Install' 3)
END
}

prepare_sriov() {
    echo 'ACTION=="add", SUBSYSTEM=="net", DRIVERS=="igb", ATTR{device/sriov_numvfs}="2"' | put host1 644 /etc/udev/rules.d/70-sriov.rules
    render neutron kvm/sriov-agent.conf | put host1 600 /etc/neutron/sriov-agent.conf
    on host1 udevadm control --reload # it looks for new rules only every few seconds
    on host1 udevadm trigger --settle --action=add /sys/class/net/eth3
    on host1 grep -x 2 /sys/class/net/eth3/device/sriov_numvfs
}

connect_network() { # connect_network NUMBER
    {
        echo systemctl start ovs-record-hostname # sshd can be ready before it
        host_manual '2. Connect the network' 1 | sed "/^apt-get/d; s/192.0.2.10/$CONTROLLER/; s/192.0.2.11/203.0.113.$1/"
        host_manual '2. Connect the network' 2
        echo ovs-vsctl add-br br-public -- add-port br-public eth2 \
            -- set Open_vSwitch . external_ids:ovn-{bridge-mappings=public:br-public,remote-probe-interval=0}
        [ "$1" != 1 ] || echo ovs-vsctl set Open_vSwitch . external_ids:ovn-cms-options=enable-chassis-as-gw
    } | type_on "host$1"
}

up_host() { # up_host NUMBER
    "boot_host$1"
    step "host$1-prepared" prepare_host "$1"
    [ "$1" != 1 ] || step sriov prepare_sriov
    step "host$1-network" connect_network "$1"
    ready "host$1"
}

up_hosts() { together "up_host 1" "up_host 2"; }

up_sriov_agent() { # on request, and until the host reboots
    start neutron-rpc controller neutron-rpc-server --config-file "$ETC/neutron.conf"
    mount_openstack host1
    on host1 systemd-run --quiet --unit sriov-agent "$VENV/bin/neutron-sriov-nic-agent" --config-file /etc/neutron/sriov-agent.conf
}

install_agent() { # install_agent NUMBER: sed takes the place of the editor
    local file=/etc/kilonova/libvirt-agent.conf
    render kilonova kvm/agent.conf "kvm/agent$1.conf" | put "host$1" 600 /etc/kilonova/more
    {
        host_manual '3. Start the agent' 1 | sed '/^editor/,$d'
        echo "sed -i -E 's|http://controller:5000|https://controller:5000|; s|^#cafile.*|cafile = /etc/kilonova/ca.pem|
            s/(RABBIT|SERVICE)_PASSWORD/$PASSWORD/; s/compute1/host$1/; s/192.0.2.11/198.51.100.$1/; \$r /etc/kilonova/more' $file"
        host_manual '3. Start the agent' 1 | sed '1,/^editor/d; /^journalctl/,$d'
    } | type_on "host$1"
}

drop_root() { # drop_root HOST
    on "$1" systemctl stop kilonova-libvirt-agent
    host_manual 'Run the agent without root' 1 | type_on "$1"
}

allow_logins() { # allow_logins HOST USER OTHER_USER: between the agents' users, and from libvirtd to the other agent's
    local user
    put "$1" 644 /etc/ssh/ssh_known_hosts <"$ETC/known_hosts"
    echo "User $3" | put "$1" 644 /etc/ssh/ssh_config.d/kilonova.conf
    for user in root "$2"; do
        on "$1" runuser -u "$user" -- sh -ec 'umask 077; mkdir -p ~/.ssh; cd ~/.ssh; cat >id_ed25519
            ssh-keygen -y -f id_ed25519 >authorized_keys' <"$ETC/ssh-key"
    done
}

agent_is_ready() { # agent_is_ready HOST
    # shellcheck disable=SC2016
    on "$1" sh -c 'journalctl -q --grep ready: _SYSTEMD_INVOCATION_ID=$(systemctl show -P InvocationID kilonova-libvirt-agent)'
}

await_agent() { # await_agent HOST: asks seldom, since that takes the host's time
    local deadline=$((SECONDS + 900))
    until agent_is_ready "$1" >/dev/null; do
        [ $SECONDS -lt $deadline ] || fail "The agent of $1 is not ready: $(on "$1" journalctl -n 20 -u kilonova-libvirt-agent)"
        sleep 10
    done
}

up_agent() { # up_agent NUMBER
    await test -e "$STATE/done/host$1-network"
    step "host$1-agent" install_agent "$1"
    await_agent "host$1"
    if [ "$1" = 1 ]; then
        step host1-logins allow_logins host1 root kilonova
    else
        step host2-without-root drop_root host2
        step host2-logins allow_logins host2 kilonova root
        await_agent host2
    fi
}

up_agents() { together "up_agent 1" "up_agent 2"; }
