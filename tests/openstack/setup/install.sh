# shellcheck shell=bash
# Installs Debian's packages, and OpenStack's services in a virtual environment. What is there already is left alone.

PACKAGES=(
    curl ethtool iproute2 iputils-ping openssl procps openssh-server
    mariadb-server rabbitmq-server memcached
    qemu-system-x86 qemu-utils qemu-block-extra libvirt-daemon-system libvirt-clients python3-libvirt dosfstools e2fsprogs
    swtpm swtpm-tools cryptsetup-bin
    openvswitch-switch ovn-central ovn-host haproxy
    ceph-mon ceph-osd ceph-mgr ceph-common python3-rbd python3-rados
)

install_debian() ( # install_debian PACKAGE...: without starting their services
    policy=/usr/sbin/policy-rc.d
    [ "$(dpkg-query -W -f '${db:Status-Status}\n' "$@" 2>/dev/null | grep -cx installed)" != $# ] || exit 0
    if [ ! -e $policy ]; then
        trap 'rm $policy' EXIT
        printf '#!/bin/sh\nexit 101\n' | install /dev/stdin $policy
    fi
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-upgrade --no-install-recommends -o Dpkg::Use-Pty=0 \
        -o Dpkg::Options::=--force-unsafe-io "$@" >/dev/null
)

install_services() { # install_services GROUP: with Debian's Python, for which the bindings of Ceph and libvirt are built
    local venv=$ROOT/.venv-$1 lock=$ROOT/requirements/$1.lock uv=$ROOT/.venv/bin/uv
    cmp -s "$lock" "$venv/.installed" && return
    [ -x "$venv/bin/python" ] || "$uv" venv --quiet --python /usr/bin/python3.11 "$venv"
    "$uv" pip sync --quiet --python "$venv" --require-hashes "$lock"
    ln -sf /usr/lib/python3/dist-packages/{rados,rbd}.cpython-311-x86_64-linux-gnu.so "$venv/lib/python3.11/site-packages/"
    [ "$1" != consumers ] || link_libvirt "$venv"
    cp "$lock" "$venv/.installed"
}

link_libvirt() { # link_libvirt VENV
    ln -sf /usr/lib/python3/dist-packages/{libvirt.py,libvirtmod.cpython-311-x86_64-linux-gnu.so} "$1/lib/python3.11/site-packages/"
}

install_variant() { :; } # see takeover.sh

require_debian_12() { grep -qsx VERSION_CODENAME=bookworm /etc/os-release || fail "These tests need Debian 12."; }

install_all() {
    require_debian_12
    install_debian python3
    together "install_debian ${PACKAGES[*]}" "install_services openstack"
    [ "$COMPUTE" != nova ] || install_services nova
    install_variant
}
