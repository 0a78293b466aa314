# shellcheck shell=bash
# The variant that resembles a cloud of kolla-ansible. These functions replace those of the same names.
#
# Neutron's Open vSwitch agent replaces OVN. Kilonova's agents run as the user kilonova and reach libvirt over TCP with
# SASL. Consoles use TLS.

# shellcheck source=/dev/null
. "$SETUP/ovs-agents.sh"

AGENT_HOME=/var/lib/kilonova-compute
PACKAGES+=(sudo sasl2-bin libsasl2-modules ovmf swtpm swtpm-tools)
AS_AGENT=(setpriv --reuid kilonova --regid kilonova --init-groups env "HOME=$AGENT_HOME" "PATH=$SYSTEM_PATH")
LIBVIRTD=(env SASL_CONF_PATH=/etc/libvirt/sasl2 libvirtd --listen)

make_certificate() { # make_certificate PREFIX NAME PURPOSE: writes PREFIX-cert.pem and PREFIX-key.pem
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 365 -subj "/CN=$2" \
        -addext basicConstraints=CA:FALSE -addext "extendedKeyUsage=$3" \
        -CA "$ETC/ca.pem" -CAkey "$ETC/ca.key" -keyout "$1-key.pem" -out "$1-cert.pem"
}

secure_libvirt() { # secure_libvirt HOST: TCP with SASL, and VNC with TLS
    local etc=$STATE/machines/$1/etc/libvirt
    mkdir -p "$etc"/{sasl2,vnc}
    printf '%s\n' 'listen_tls = 0' 'listen_tcp = 1' 'auth_tcp = "sasl"' >>"$etc/libvirtd.conf"
    printf '%s\n' 'vnc_tls = 1' 'vnc_tls_x509_verify = 1' 'vnc_tls_x509_cert_dir = "/etc/libvirt/vnc"' >>"$etc/qemu.conf"
    printf '%s\n' 'mech_list: digest-md5' 'sasldb_path: /etc/libvirt/passwd.db' >"$etc/sasl2/libvirt.conf"
    echo "$PASSWORD" | on "$1" saslpasswd2 -p -c -a libvirt -f /etc/libvirt/passwd.db kilonova
    render libvirt kolla/auth.conf | on "$1" install -m 0640 -g kilonova /dev/stdin /etc/libvirt/auth.conf
    cp "$ETC/ca.pem" "$etc/vnc/ca-cert.pem"
    once "$1-vnc" make_certificate "$etc/vnc/server" "$1" serverAuth
    chown libvirt-qemu "$etc/vnc/server-key.pem"
    echo "AllowUsers kilonova" >>"$etc/../ssh/sshd_config"
    sed -i "s|^IdentityFile .*|IdentityFile $AGENT_HOME/ssh-key|" "$etc/../ssh/ssh_config"
}

prepare_agent() { # prepare_agent NUMBER: as docs/deploy/libvirt-hosts.md says
    on "host$1" install -d -m 0710 -o kilonova -g libvirt-qemu $AGENT_HOME
    on "host$1" install -m 0600 -o kilonova "$ETC/ssh-key" $AGENT_HOME/ssh-key
    sed "s|/opt/kilonova|$ROOT/.venv-system|; s|/etc/kilonova/libvirt-agent|$ETC/agent$1|; s| /tmp/tmp| /run/tmp/tmp|" \
        "$STATE/checkout/examples/sudoers/kilonova" | on "host$1" install -m 0440 /dev/stdin /etc/sudoers.d/kilonova
}

list_extra_options() {
    once proxy-certificate make_certificate "$ETC/proxy" proxy clientAuth
    render kilonova kilonova-extra.conf kolla/kilonova.conf
}
