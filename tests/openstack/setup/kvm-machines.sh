# shellcheck shell=bash
# The emulated machines of the variant kvm: two hosts whose CPUs have AMD's virtualization extension, and a storage server.
#
#   eth0  mgmt    198.51.100.N  APIs, broker, NFS, migrations, NVMe/TCP and the first path of iSCSI
#   eth1  fabric  203.0.113.N   Neutron's tunnels and the second path of iSCSI
#   eth2  public                Neutron's external network
#   eth3  sriov                 only host1: a card with virtual functions

IMAGE=$ROOT/build/kvm-host
EMULATOR=(
    "$IMAGE/emulator/usr/lib/x86_64-linux-gnu/ld-linux-x86-64.so.2" --library-path "$IMAGE/emulator/usr/lib/x86_64-linux-gnu"
    "$IMAGE/emulator/usr/bin/qemu-system-x86_64" -L "$IMAGE/emulator/usr/share/qemu" -L "$IMAGE/emulator/usr/share/seabios"
)
CPU=EPYC,+svm,+npt,-avx,-avx2,-fma,-f16c,-smap,-smep # without features that are slow to emulate
# The emulator translates code anew at each new address, and a busy machine makes sound timers look broken.
KERNEL_OPTIONS='root=/dev/vda rw console=ttyS0 loglevel=4 net.ifnames=0 mitigations=off norandmaps nokaslr init_on_alloc=0'
KERNEL_OPTIONS+=' tsc=reliable no_timer_check nowatchdog cryptomgr.notests systemd.default_timeout_start_sec=600'
SHARED_FOLDERS=() # of the controller, which the machines can mount; see takeover-kvm.sh

on() { # on MACHINE COMMAND...
    local command=("${@:2}")
    [ "$1" = controller ] || command=(ssh -F "$ETC/ssh_config" "$1" "${command[@]@Q}")
    entry_to controller
    "${ENTRY[@]}" "${command[@]}"
}

up_networks() {
    local network n
    [ ! -e /sys/class/net/mgmt ] || return 0
    for network in mgmt fabric public sriov; do
        ip link add $network up type bridge
        for n in 1 2 3; do
            ip tuntap add $network$n mode tap
            ip link set $network$n master $network up
        done
    done
    ip address add "$CONTROLLER/24" dev mgmt
    ip address add 172.24.4.1/24 dev public
    render ssh kvm/ssh_config >"$ETC/ssh_config"
    echo "* $(cat "$IMAGE/tree/etc/ssh/ssh_host_ed25519_key.pub")" >"$ETC/known_hosts"
}

boot() { # boot MACHINE NUMBER KERNEL_OPTIONS QEMU_OPTION...
    local name=$1 n=$2 disk=$STATE/machines/$1.qcow2 cards=() index=0 network
    for network in mgmt fabric public; do
        cards+=(-netdev "tap,id=$network,ifname=$network$n,script=no,downscript=no")
        cards+=(-device "virtio-net-pci,netdev=$network,romfile=,mac=52:54:00:00:0$((index++)):0$n")
    done
    for index in "${!SHARED_FOLDERS[@]}"; do
        cards+=(-virtfs "local,path=${SHARED_FOLDERS[index]},mount_tag=folder$index,security_model=none,readonly=on")
    done
    [ -e "$disk" ] || qemu-img create -q -f qcow2 -F raw -b "$IMAGE/disk" "$disk"
    start "$name" controller "${EMULATOR[@]}" -nodefaults -display none -accel tcg,tb-size=768 -machine q35 \
        -uuid "00000000-0000-4000-8000-00000000000$n" -kernel "$IMAGE/kernel" -initrd "$IMAGE/ramdisk" \
        -append "$KERNEL_OPTIONS systemd.hostname=$name ip=198.51.100.$n:::24::eth0:off ip=203.0.113.$n:::24::eth1:off $3" \
        -smbios "type=11,value=io.systemd.credential:ssh.authorized_keys.root=$(cat "$ETC/ssh-key.pub")" \
        -drive "file=$disk,if=none,id=root,cache=unsafe,discard=unmap" "${@:4}" -device virtio-blk-pci,drive=root,addr=2 \
        -device virtio-rng-pci "${cards[@]}" -serial "file:$STATE/log/$name-console.log" \
        -virtfs "local,path=$VENV,mount_tag=openstack,security_model=none,readonly=on"
    await_process "$name" on "$name" true
}

mount_openstack() { # mount_openstack MACHINE: for the programs of Cinder and Neutron that run on it
    on "$1" sh -c "mountpoint -q $VENV || mount -t 9p -o ro,trans=virtio,cache=loose,msize=512000,X-mount.mkdir openstack $VENV"
}

mount_shared_folders() { # mount_shared_folders MACHINE: only the first is cached, so the others may change
    local index folder cache=loose
    for index in "${!SHARED_FOLDERS[@]}"; do
        folder=${SHARED_FOLDERS[index]}
        on "$1" sh -c "mountpoint -q $folder || mount -t 9p -o ro,trans=virtio,cache=$cache,msize=512000,X-mount.mkdir folder$index $folder"
        cache=none
    done
}

# host1 has the newer CPU, huge pages, devices to pass through, and a second core for pinned guests. That core is offline
# until a test needs it: with work on both, the emulated machine can reset, and an isolated one fails NVMe/TCP's connection.
boot_host1() {
    [ -e "$STATE/machines/device" ] || { echo device >"$STATE/machines/device" && truncate -s 1M "$STATE/machines/device"; }
    boot host1 1 'intel_iommu=on iommu=pt hugepages=128 maxcpus=1 isolcpus=1 modprobe.blacklist=igbvf' \
        -cpu "$CPU" -smp 2,cores=2 -m 4G -device intel-iommu,intremap=on \
        -device pcie-root-port,id=port1,chassis=1,addr=10 -device pcie-root-port,id=port2,chassis=2,addr=11 \
        -drive "file=$STATE/machines/device,format=raw,if=none,id=device" \
        -device virtio-blk-pci,bus=port1,drive=device,serial=device,iommu_platform=on \
        -netdev tap,id=sriov,ifname=sriov1,script=no,downscript=no -device igb,bus=port2,netdev=sriov,romfile=
}

boot_host2() { boot host2 2 '' -cpu "$CPU,-adx,-rdseed" -m 4G; }

make_volume_groups() {
    on storage sh -ec '
        echo "devices { issue_discards = 1 }" >/etc/lvm/lvmlocal.conf # so that a new volume is blank
        for name in iscsi nvme; do
            truncate -s 16G /srv/$name
            vgcreate $name "$(losetup --find --show /srv/$name)"
        done
        modprobe -a target_core_iblock iscsi_target_mod nvmet_tcp
        mkdir /etc/target /sys/kernel/config/target/iscsi'
}

up_storage() {
    local unit masked=
    for unit in apparmor libvirtd libvirt-guests multipathd openvswitch-switch ovsdb-server ovs-vswitchd ovn-controller; do
        masked+=" systemd.mask=$unit.service"
    done
    boot storage 3 "$masked" -cpu qemu64 -m 1G
    mount_openstack storage
    step volume-groups make_volume_groups
    ready 'the storage server'
}
