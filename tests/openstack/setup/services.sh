# shellcheck shell=bash
# Configures and starts the services beside Kilonova. All of it runs on the controller, and can be repeated.

CONTROLLER=198.51.100.10
GLANCE_TEMPLATES=() NEUTRON_TEMPLATES=() CINDER_TEMPLATES=() VOLUME_TYPES=(one two) # see takeover.sh and kvm.sh
FSID=5b1e6a52-7c0d-4f39-9a44-0c6f1d2e8b73
POPULATE=(env "PYTHONPATH=$ROOT" "$ROOT/.venv/bin/python" "$SETUP/populate.py")

render() { # render SERVICE TEMPLATE...: prints files of conf/ with this cloud's values
    local service=$1
    shift
    (cd "$SETUP/conf" && sed -e '/^@ACCOUNT@$/{r account.conf' -e 'd}' "$@") |
        sed "s|@SERVICE@|$service|; s|@STATE@|$STATE|; s|@VENV@|$VENV|; s|@PASSWORD@|$PASSWORD|; s|@FSID@|$FSID|
            s|@KEY@|$(tr '+/' '-_' <"$ETC/key")|"
}

configure() { # configure SERVICE FILE [TEMPLATE...]: writes etc/FILE from the template of that name and further ones
    mkdir -p "$STATE/state/$1"
    render "$@" >"$ETC/$2"
}

serve() { # serve SERVICE PORT FILE APPLICATION [OPTION...]
    local prefix=OS_${1^^}_CONFIG
    start "$1" controller env "${prefix}_DIR=$ETC" "${prefix}_FILES=$3" "SERVICE_CONFIG_FILE=$ETC/$3" ASGI_WORKERS=1 \
        gunicorn --config "$SETUP/gunicorn.conf.py" --bind "$CONTROLLER:$2" "${@:4}"
}

await_api() { await_process "$1" curl --silent --max-time 60 --cacert "$ETC/ca.pem" "$2"; }
populate() { once "populate-$1" "${POPULATE[@]}" "$@"; }
ready() { printf '%4d s  %s\n' $SECONDS "$*"; }

make_keys() {
    local new=(openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -days 365)
    openssl rand -base64 32 >"$ETC/key" &&
        "${new[@]}" -subj "/CN=Test CA" -addext keyUsage=critical,keyCertSign -keyout "$ETC/ca.key" -out "$ETC/ca.pem" &&
        "${new[@]}" -subj /CN=controller -addext subjectAltName=DNS:controller -addext basicConstraints=CA:FALSE \
            -CA "$ETC/ca.pem" -CAkey "$ETC/ca.key" -keyout "$ETC/controller.key" -out "$ETC/controller.pem" &&
        ssh-keygen -q -t ed25519 -N '' -f "$ETC/ssh-key" &&
        echo "* $(cat "$ETC/ssh-key.pub")" >"$ETC/known_hosts"
}

up_rabbitmq() {
    configure rabbitmq rabbitmq.conf
    configure rabbitmq rabbitmq.json
    start rabbitmq controller env RABBITMQ_CONF_ENV_FILE=/run/empty "RABBITMQ_CONFIG_FILE=$ETC/rabbitmq.conf" \
        RABBITMQ_ENABLED_PLUGINS_FILE=/run/plugins /usr/lib/rabbitmq/bin/rabbitmq-server
}

await_rabbitmq() { await_process rabbitmq bash -c ': </dev/tcp/controller/5672'; }
sql() { mariadb "--defaults-file=$ETC/mariadb.cnf" "$@"; }

up_mariadb() {
    configure mariadb mariadb.cnf
    once mariadb mariadb-install-db "--defaults-file=$ETC/mariadb.cnf" --skip-test-db
    start mariadb controller mariadbd "--defaults-file=$ETC/mariadb.cnf"
    await_process mariadb sql -e 'SELECT 1'
    once databases sql -e "$(render mariadb databases.sql)"
}

start_keystone() {
    local manage=(keystone-manage --config-file "$ETC/keystone.conf")
    start memcached controller memcached --user=nobody --listen=127.0.0.1
    configure keystone keystone.conf
    once keystone-tables "${manage[@]}" db_sync
    once keystone-keys "${manage[@]}" fernet_setup --keystone-user root --keystone-group root
    once keystone-admin "${manage[@]}" bootstrap --bootstrap-password "$PASSWORD" --bootstrap-region-id RegionOne \
        --bootstrap-public-url "$OS_AUTH_URL" --bootstrap-internal-url "$OS_AUTH_URL"
    # Keystone keeps a request's token in its middleware, so with several threads a request can get another's roles.
    serve keystone 5000 keystone.conf keystone.wsgi.api:application --threads 1 \
        --certfile "$ETC/controller.pem" --keyfile "$ETC/controller.key"
    await_api keystone "$OS_AUTH_URL"
}

up_keystone() {
    start_keystone
    populate identity
    ready Keystone
}

await_keystone() { await test -e "$STATE/done/populate-identity" && await_api keystone "$OS_AUTH_URL"; }

start_glance() {
    configure glance glance-api.conf every-service.conf "${GLANCE_TEMPLATES[@]}"
    if [ -e "$STATE/done/glance-rbd" ]; then
        sed -i '/^enabled_backends/s/$/,ceph:rbd/' "$ETC/glance-api.conf"
        render glance glance-rbd.conf >>"$ETC/glance-api.conf"
    fi
    once glance-tables glance-manage --config-file "$ETC/glance-api.conf" db_sync
    serve glance 9292 glance-api.conf glance.wsgi.api:application
    await_api glance http://controller:9292
    await_keystone
}

up_glance() {
    start_glance
    populate image tiny "$STATE/tiny.qcow2"
    ready Glance
}

up_ovn_database() { # up_ovn_database nb|sb PORT SCHEMA
    once "ovn-$1" ovsdb-tool create "/var/lib/ovn/$1.db" "/usr/share/ovn/ovn-$1.ovsschema"
    start "ovn-$1" controller ovsdb-server "/var/lib/ovn/$1.db" "--remote=punix:/run/ovn/ovn$1_db.sock" \
        "--remote=db:$3,${1^^}_Global,connections"
    await_process "ovn-$1" "ovn-$1ctl" init
    "ovn-$1ctl" --inactivity-probe=0 set-connection "ptcp:$2:$CONTROLLER"
}

up_ovn() {
    up_ovn_database nb 6641 OVN_Northbound
    up_ovn_database sb 6642 OVN_Southbound
    start ovn-northd controller ovn-northd
}

up_neutron() {
    configure neutron neutron.conf "${NEUTRON_TEMPLATES[@]}" every-service.conf
    [ ! -e "$STATE/done/neutron-designate" ] || render neutron consumers/neutron-designate.conf >>"$ETC/neutron.conf"
    once neutron-tables neutron-db-manage --config-file "$ETC/neutron.conf" upgrade heads
    serve neutron 9696 neutron.conf neutron.wsgi.api:application
    await_api neutron http://controller:9696
    await_keystone
    await sh -c 'ovn-sbctl list Chassis | grep enable-chassis-as-gw' # a router gets its gateway when it is created
    populate networks
    ready Neutron
}

make_ceph_monitor() {
    local keyring=/etc/ceph/ceph.client.admin.keyring
    mkdir -p /var/lib/ceph/{mon,mgr/ceph-a,osd/ceph-0} &&
        ceph-authtool --create-keyring $keyring --gen-key -n mon. --cap mon 'allow *' &&
        ceph-authtool $keyring --gen-key -n client.admin --cap mon 'allow *' --cap osd 'allow *' --cap mgr 'allow *' &&
        monmaptool --create --clobber --fsid $FSID --addv a "[v2:$CONTROLLER:3300,v1:$CONTROLLER:6789]" /run/monmap &&
        ceph-mon --mkfs -i a --monmap /run/monmap --keyring $keyring
}

make_ceph_pool() { ceph osd pool create "$1" 4 && ceph osd pool application enable "$1" rbd; }

up_storage() {
    render ceph ceph.conf >/etc/ceph/ceph.conf
    once ceph-monitor make_ceph_monitor
    start ceph-mon controller ceph-mon -f -i a
    once ceph-mgr-key ceph auth get-or-create mgr.a mon 'profile mgr' osd 'allow *' -o /var/lib/ceph/mgr/ceph-a/keyring
    once ceph-clients ceph osd set-require-min-compat-client mimic # so that a snapshot with clones can be deleted
    once ceph-osd-id ceph osd new $FSID
    once ceph-osd-key ceph auth get-or-create osd.0 mon 'profile osd' mgr 'profile osd' osd 'allow *' \
        -o /var/lib/ceph/osd/ceph-0/keyring
    once ceph-cinder-key ceph auth get-or-create client.cinder mon 'profile rbd' osd 'profile rbd' mgr 'profile rbd' \
        -o /etc/ceph/ceph.client.cinder.keyring
    once ceph-osd ceph-osd -i 0 --mkfs --osd-uuid $FSID
    once ceph-pool-one make_ceph_pool one
    once ceph-pool-two make_ceph_pool two
    start ceph-mgr controller ceph-mgr -f -i a
    start ceph-osd controller ceph-osd -f -i 0
    ready Ceph
}

prepare_cinder() { :; } # see kvm.sh
await_storage() { await runs ceph-osd; }

up_cinder() {
    configure cinder cinder.conf "${CINDER_TEMPLATES[@]}" every-service.conf
    configure cinder cinder-rootwrap.conf
    ln -sf /usr/bin/env "$STATE/bin/sudo" # Cinder calls sudo although it runs as root
    prepare_cinder
    once cinder-tables cinder-manage --config-file "$ETC/cinder.conf" db sync
    serve cinder 8776 cinder.conf cinder.wsgi.api:application
    await_rabbitmq
    await_storage
    start cinder-scheduler controller cinder-scheduler --config-file "$ETC/cinder.conf"
    start cinder-volume controller cinder-volume --config-file "$ETC/cinder.conf"
    await_api cinder http://controller:8776
    await_keystone
    populate volumes "${VOLUME_TYPES[@]}"
    await_process cinder-volume "${POPULATE[@]}" check_pools "${VOLUME_TYPES[@]}"
    ready Cinder
}

up_rbd() { # optional: pools for the hosts' local disks and for a second store of Glance
    [ ! -e "$STATE/done/glance-rbd" ] || return 0
    await test -e "$STATE/done/populate-image"
    once ceph-pool-images make_ceph_pool images
    once ceph-pool-vms make_ceph_pool vms
    touch "$STATE/done/glance-rbd"
    stop glance
    start_glance
    ready "Glance's store in Ceph"
}
