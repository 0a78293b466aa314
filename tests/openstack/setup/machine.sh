#!/bin/bash
# machine.sh STATE NAME CHECKOUT: process 1 of a machine that is made of namespaces. All that runs on the machine ends with it.
set -eu
state=$1 name=$2 checkout=$3
disk=$state/machines/$name

hostname "$name"
ip link set lo up
for folder in /run /var/lib /var/log /var/cache/libvirt /etc/libvirt /etc/ssh; do
    mkdir -p "$disk$folder"
    mount -n --bind "$disk$folder" "$folder"
done
mkdir -p /{run,var/lib,var/log}/{openvswitch,ovn,ceph,libvirt,neutron} /run/sshd
mkdir -m 1777 /run/tmp

if [ "$name" = controller ]; then # The hosts are started from here, and inherit these mounts.
    mount -n --bind "$state/etc/ceph" /etc/ceph
    mkdir -p "$state/exports" # Manila's shares: a file system of their own, so that bind mounts count as mount points
    mount -n -t tmpfs exports "$state/exports"
    printf '%s\n' '127.0.0.1 localhost' '198.51.100.10 controller' '198.51.100.1 host1' '198.51.100.2 host2' >/run/hosts
    mount -n --bind /run/hosts /etc/hosts
    # Guests are emulated on every machine, and libvirt need not probe a second QEMU.
    touch /run/empty
    for file in /dev/kvm /usr/bin/qemu-system-i386; do
        [ ! -e $file ] || mount -n --bind /run/empty $file
    done
fi

expose() { # expose DIRECTORY...: cover a parent that other users cannot enter, such as /root, with one that has only these
    local directory parent
    for directory; do mount -n --rbind -o X-mount.mkdir "$directory" "/run/exposed$directory"; done
    for directory; do
        parent=$directory
        while parent=${parent%/*} && [ -n "$parent" ]; do
            [ -z "$(find "$parent" -maxdepth 0 ! -perm -o=x 2>/dev/null)" ] || mount -n -t tmpfs -o mode=755 tmpfs "$parent"
        done
        [ -e "$directory" ] || mount -n --rbind -o X-mount.mkdir "/run/exposed$directory" "$directory"
    done
}

if [[ $name != controller && $(<"$state/variant") = kolla ]]; then # The agent's user exists only here.
    { grep -v ^kilonova: /etc/passwd && echo 'kilonova:*:42436:42436::/var/lib/kilonova-compute:/bin/sh'; } >/run/passwd
    { grep -v ^kilonova: /etc/group && echo 'kilonova:*:42436:'; } >/run/group
    mkdir -m 700 /run/sudoers.d
    for file in passwd group sudoers.d; do mount -n --bind /run/$file /etc/$file; done
    expose "$checkout"
fi

# This machine's own interfaces, and no cgroups.
umount -l /sys
mount -t sysfs sysfs /sys

echo "$state $name" >/run/machine
while :; do
    sleep 3600 &
    wait
done
