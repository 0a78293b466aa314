# shellcheck shell=bash
# The variant in which kolla-ansible installs Kilonova. These functions replace those of the same names.
#
# The hosts run systemd and Podman, and host1 is also kolla's control node. The controller has the other services, which
# kolla-ansible treats as external ones, and is its deployment host. `up` only prepares the files; tests run the installer.

# shellcheck source=/dev/null
. "$SETUP/manual.sh"

KOLLA=$ETC/kolla
KOLLA_VENV=$ROOT/.venv-kolla-ansible
HOST_TREE=$ROOT/build/kolla/host
HOST_PACKAGES=(
    systemd systemd-sysv systemd-container dbus kmod procps iproute2 ethtool sudo openssh-server podman runc netavark
    python3 python3-dbus openvswitch-switch ovn-host haproxy iptables
)
PACKAGES+=(podman runc mmdebstrap)

build_host_tree() {
    [ "$(cat "$HOST_TREE.packages" 2>/dev/null)" != "${HOST_PACKAGES[*]}" ] || return 0
    mkdir -p "${HOST_TREE%/*}"
    rm -rf --one-file-system "$HOST_TREE"
    mmdebstrap --quiet --variant=minbase --dpkgopt=force-unsafe-io --dpkgopt=path-exclude=/usr/share/{doc,info,locale,man}/\* \
        "--include=${HOST_PACKAGES[*]}" bookworm "$HOST_TREE"
    echo "${HOST_PACKAGES[*]}" >"$HOST_TREE.packages"
}

install_podman() { # Debian 12's misreports the IPC mode of nova_compute, which kolla-ansible would then restart in every run.
    [ ! -x "$ROOT/build/kolla/podman/bin/podman" ] || return 0
    command -v micromamba >/dev/null || fail "The hosts' Podman comes from conda-forge. Install micromamba."
    micromamba create --quiet --yes --prefix "$ROOT/build/kolla/podman" --channel conda-forge podman=5.8
}

build_images() { (cd "$ROOT" && .venv/bin/python -m tests.kolla.images); }
install_variant() { together "install_services kolla-ansible" "install_services nova" install_podman build_host_tree build_images; }

up_machine() { # up_machine NAME
    runs "$1" && return
    rm -rf "$STATE/machines/$1/run"
    local script=machine.sh
    [ "$1" = controller ] || script=kolla-host.sh
    spawn "$1" unshare --net --mount --uts --ipc --pid --kill-child --mount-proc \
        bash "$SETUP/$script" "$STATE" "$1" "$ROOT" "$VENV"
    await_process "$1" test -s "$STATE/machines/$1/run/machine"
}

up_host() { # up_host NUMBER
    local host=host$1
    await_process "$host" on "$host" systemctl is-active --quiet ssh podman.socket
    up_switch "$1"
    up_network_agents "$1"
    start "$host-checksums" "$host" python "$SETUP/checksums.py"
    ready "$host"
}

up_hosts() {
    configure neutron ovn-agent.conf
    sed -i 's/^nova_metadata_host.*/nova_metadata_host = host1/' "$ETC/ovn-agent.conf"
    together "up_host 1" "up_host 2"
}

write_inventory() { # kolla's own groups, without the services that run on the controller
    cat "$SETUP/conf/kolla-ansible/inventory"
    sed -n '/^\[baremetal:children\]/,$p' "$KOLLA_VENV/share/kolla-ansible/ansible/inventory/multinode" |
        sed -E '/^\[(cinder|cron|memcached|rabbitmq):children\]/,/^$/{/^\[/!d}'
}

write_passwords() {
    cp "$KOLLA_VENV/share/kolla-ansible/etc_examples/kolla/passwords.yml" "$KOLLA/" &&
        sed -i -E "s/^((database|rabbitmq|(neutron|cinder)_keystone|keystone_admin)_password|metadata_secret):/& $PASSWORD/
            s/^cinder_rbd_secret_uuid:/& $FSID/" "$KOLLA/passwords.yml" &&
        chmod 600 "$KOLLA/passwords.yml" && "$KOLLA_VENV/bin/kolla-genpwd" --passwords "$KOLLA/passwords.yml"
}

allow_kolla_in_rabbitmq() {
    local control=/usr/lib/rabbitmq/bin/rabbitmqctl name
    export RABBITMQ_CONF_ENV_FILE=/run/empty
    $control await_startup || return
    for name in / /kilonova; do
        $control add_vhost $name && $control set_permissions -p $name openstack '.*' '.*' '.*' || return
    done
}

up_kilonova() {
    mkdir -p "$KOLLA"/{globals.d,config/nova,certificates/ca}
    write_inventory >"$KOLLA/inventory"
    manual deploy/kolla-ansible 'Change the image names' 1 |
        sed 's|^\(kilonova_images:\).*|\1 localhost/kilonova|; s|^\(kilonova_version:\).*|\1 current|' >"$KOLLA/globals.yml"
    render kolla kolla-ansible/globals.yml | sed "s|@KOLLA_VENV@|$KOLLA_VENV|g" >>"$KOLLA/globals.yml"
    render kolla kolla-ansible/ansible.cfg >"$KOLLA/ansible.cfg"
    cp "$ETC/ca.pem" "$KOLLA/certificates/ca/test.crt"
    once kolla-passwords write_passwords
    start memcached-kolla controller memcached --user=nobody "--listen=$CONTROLLER"
    once kolla-database sql -e "GRANT ALL ON *.* TO root IDENTIFIED BY '$PASSWORD' WITH GRANT OPTION"
    await_rabbitmq
    once kolla-broker allow_kolla_in_rabbitmq
    await test -e "$STATE/done/ceph-cinder-key"
    cp /etc/ceph/{ceph.conf,ceph.client.cinder.keyring} "$KOLLA/config/nova/"
}

kolla() { # kolla ACTION OPTION...
    env "PATH=$KOLLA_VENV/bin:$SYSTEM_PATH" "ANSIBLE_CONFIG=$KOLLA/ansible.cfg" \
        kolla-ansible "$@" --configdir "$KOLLA" --inventory "$KOLLA/inventory"
}
