# shellcheck shell=bash
# The variant takeover on the emulated hosts of the variant kvm. They run Nova from the controller's installation, and
# Kilonova from their own. Both read their files in etc/ of the state directory.

for part in kvm takeover; do
    # shellcheck source=/dev/null
    . "$SETUP/$part.sh"
done

NEUTRON_TEMPLATES=(kvm/neutron.conf takeover/neutron.conf)
NOVA_TEMPLATES=(takeover/kvm.conf)
SHARED_FOLDERS=("$NOVA_VENV" "$DRIVERS" "$ETC")

install_variant() {
    "$SETUP/kvm-image" "$IMAGE"
    install_services nova
    link_libvirt "$ROOT/.venv-nova"
}

prepare_nova_host() { # prepare_nova_host NUMBER
    await test -e "$STATE/done/host$1-network"
    on "host$1" install -d -m 0755 /var/lib/nova/instances "$ROOT/.venv-system/bin"
    on "host$1" ln -sf /opt/kilonova/bin/kilonova "$ROOT/.venv-system/bin/"
    mount_shared_folders "host$1"
    [ "$1" != 1 ] || printf '%s\n' '[compute]' 'cpu_dedicated_set = 1' >>"$ETC/nova-compute1.conf"
    [ "$1" != 1 ] || step second-core on host1 sh -c 'echo 1 >/sys/devices/system/cpu/cpu1/online; systemctl restart libvirtd'
}

eval "start_locally$(declare -f start | sed '1s/^start//')"

start() { # The same arguments. A process on a host is a unit of systemd, which ends with the process that waits for it.
    if [[ ${2:-} != host? ]]; then
        start_locally "$@"
        return
    fi
    local ssh=(ssh -F "$ETC/ssh_config" "$2") command=("${@:3}")
    # shellcheck disable=SC2016
    start_locally "$1" controller bash -c 'trap "${*:2} systemctl stop $0" TERM; "${@:2}" "$1" & wait $! || wait $!' \
        "$1" "systemd-run --quiet --pipe --collect --unit $1 ${command[*]@Q}" "${ssh[@]}"
}
