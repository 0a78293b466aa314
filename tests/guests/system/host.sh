#!/bin/bash
# host.sh NAME DIRECTORY CACHE QEMU_USER: the first process of a compute host that consists of namespaces.
#
# It starts Open vSwitch and libvirt as root, with their state in DIRECTORY and libvirt's knowledge of QEMU in CACHE.
# When its standard input closes it ends, and the kernel ends all that runs on the host.
set -euo pipefail
name=$1 home=$2 cache=$3 qemu_user=$4
umask 022
hostname "$name"
ip link set lo up
echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind # tests run the drivers of both hosts in the network of one

for directory in /run /etc/libvirt /etc/ssh /var/lib /var/log; do
    mkdir -p "$home$directory"
    mount --no-mtab --bind "$home$directory" "$directory"
done
mkdir /{run,var/lib}/openvswitch /var/{lib,log}/libvirt /run/sshd
install -d -o tss /var/lib/swtpm-localca
mount --bind "$cache" /var/cache/libvirt
umount --lazy /sys # with it go the cgroups of the machine, which are not for a test to change
mount -t sysfs sysfs /sys
touch /run/nothing
for unused in /dev/kvm /usr/bin/qemu-system-i386; do # libvirt would spend seconds on probing them
    [ ! -e $unused ] || mount --bind -o ro /run/nothing $unused
done
echo "127.0.0.1 localhost" >/run/hosts
mount --bind /run/hosts /etc/hosts

ovsdb-tool create /var/lib/openvswitch/conf.db
ovsdb-server /var/lib/openvswitch/conf.db --remote=punix:/run/openvswitch/db.sock --remote=ptcp:6640:127.0.0.1 --detach
ovs-vsctl --no-wait init
ovs-vswitchd --pidfile --detach --verbose=console:err
ovs-vsctl add-br br-int -- set Bridge br-int datapath_type=netdev # needs no kernel module

cat >/etc/libvirt/libvirtd.conf <<END
listen_tls = 0
listen_tcp = 1
auth_tcp = "none"
host_uuid = "$(cat /proc/sys/kernel/random/uuid)"
log_outputs = "3:file:/var/log/libvirtd.log"
END
cat >/etc/libvirt/qemu.conf <<END
user = "$qemu_user"
cgroup_device_acl = ["/dev/null", "/dev/zero", "/dev/random", "/dev/urandom", "/dev/ptmx"] # without /dev/kvm
security_driver = "none" # AppArmor's profiles belong to the whole machine; file permissions still apply
END
virtlogd --daemon
libvirtd --listen --daemon
echo ready
read -r || true
