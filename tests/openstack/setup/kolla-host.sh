#!/bin/bash
# kolla-host.sh STATE NAME CHECKOUT VENV: process 1 of a host of kolla-ansible. It becomes the systemd of a Debian of its own.
set -eu
state=$1 name=$2 checkout=$3 venv=$4
disk=$state/machines/$name
root=$disk/root

if [ $# = 4 ]; then # systemd and Podman get a cgroup of their own, below that of this process.
    mkdir -p "$disk/cgroup"
    mount -n -t cgroup2 cgroup2 "$disk/cgroup"
    cgroup=$disk/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)/${state##*/}-$name
    [ ! -d "$cgroup" ] || find "$cgroup" -depth -type d -delete # of the last start
    mkdir "$cgroup"
    echo 0 >"$cgroup/cgroup.procs"
    umount -n "$disk/cgroup"
    exec unshare --cgroup bash "$0" "$@" in-cgroup
fi

hostname "$name"
ip link set lo up
mkdir -p "$disk"/{changes,work,root,containers,run}
mount -n -t overlay overlay -o "lowerdir=$checkout/build/kolla/host,upperdir=$disk/changes,workdir=$disk/work" "$root"
bind() { mount -n --bind -o "X-mount.mkdir${3:+,$3}" "$1" "$root$2"; }
bind "$disk/containers" /var/lib/containers
bind "$state" "$state"
bind "$checkout" "$checkout" ro
bind "$venv" "$venv" ro
mount -n -t tmpfs -o mode=755 tmpfs "$root/run"
mkdir -p "$root"/run/{openvswitch,ovn} && mkdir -m 1777 "$root/run/tmp"

# The machine's devices and kernel settings stay out of reach, except those of this network namespace.
mount -n -t tmpfs -o mode=755 tmpfs "$root/dev"
mkdir "$root"/dev/{net,pts,shm}
cp -aL /dev/{null,zero,full,random,urandom,tty,ptmx} "$root/dev/"
mknod -m 666 "$root/dev/net/tun" c 10 200
mount -n -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts "$root/dev/pts"
mount -n -t proc proc "$root/proc"
bind "$root/proc/sys" /proc/sys ro
bind /proc/sys/net /proc/sys/net
mount -n -t sysfs -o ro sysfs "$root/sys"
mount -n -t cgroup2 cgroup2 "$root/sys/fs/cgroup"

put() { install -D -m "${2:-644}" /dev/stdin "$root$1"; }
put /etc/hosts </etc/hosts
put /etc/hostname <<<"$name"
put /etc/resolv.conf </dev/null
printf 'd /run/%s\n' netns lock/nova libvirt nova | put /etc/tmpfiles.d/kolla.conf # in place of `bootstrap-servers`
printf '%s\n' "HostKey $state/etc/ssh-key" "AuthorizedKeysFile $state/etc/ssh-key.pub" 'StrictModes no' | put /etc/ssh/sshd_config.d/key.conf
put /usr/bin/podman 755 <<END
#!/bin/sh
CONTAINERS_CONF=/etc/containers/containers.conf exec $checkout/build/kolla/podman/bin/podman "\$@"
END
put /usr/bin/virsh 755 <<<'#!/bin/sh
exec podman exec nova_libvirt virsh "$@"'
ln -sfn /var/lib/containers/storage/volumes/nova_compute/_data "$root/var/lib/kilonova-compute" # for leftovers.py
put /etc/containers/storage.conf <<END
[storage]
driver = "overlay"
graphroot = "/var/lib/containers/storage"
runroot = "/run/containers/storage"
[storage.options]
additionalimagestores = ["$checkout/build/kolla/storage"]
END
put /etc/containers/containers.conf <<END
[containers]
pids_limit = 0
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
[engine]
runtime = "runc"
END

# Ansible's modules need Podman's library, which Debian 12 lacks. The one that loads br_netfilter reads two files that
# a kernel without loadable modules does not have.
put /usr/lib/python3/dist-packages/kolla.pth <<<"$checkout/.venv-kolla-ansible/lib/python3.11/site-packages"
put "/lib/modules/$(uname -r)/modules.builtin" <<<kernel/net/bridge/br_netfilter.ko
[ -e /proc/modules ] || put /etc/python3.11/sitecustomize.py <<END
import builtins, io
builtins.open = lambda file, *more, **named: io.open("/dev/null" if file == "/proc/modules" else file, *more, **named)
END

chroot "$root" systemctl --quiet mask openvswitch-switch ovsdb-server ovs-vswitchd ovn-host ovn-controller haproxy \
    systemd-{sysctl,binfmt,modules-load,pstore} getty.target apt-daily{,-upgrade}.timer podman-auto-update{,.timer}
chroot "$root" systemctl --quiet enable podman.socket
cd "$root"
pivot_root . mnt
umount -n -l /mnt
mount -n --make-rshared /
echo "$state $name" >"$disk/run/machine"
exec env -i container=namespaces /sbin/init
