# shellcheck shell=bash
# OpenStack's Nova and Placement in place of Kilonova, on the controller alone. The drivers in drivers/ stand in for
# hypervisors, switches and storage. The cloud has the contents of `kilonova up --hosts 3`.

NOVA_VENV=$ROOT/.venv-nova
[ ! -e "$STATE/nova-venv" ] || NOVA_VENV=$STATE/nova-venv
NOVA_VENV=$(realpath -m "$NOVA_VENV")
NOVA_HOSTS=(sim-000{1,2,3})
NOVA_MANAGE=("$NOVA_VENV/bin/nova-manage" --config-file "$ETC/nova.conf")
DRIVERS=$SETUP/drivers
MIRROR=(env "PYTHONPATH=$ROOT" "$ROOT/.venv/bin/python" "$SETUP/mirror.py")

mirror() { once "populate-$1" "${MIRROR[@]}" "$@"; }

configure_for_nova() { # configure_for_nova SERVICE: writes etc/SERVICE.conf from conf/nova/
    mkdir -p "$STATE/state/$1"
    render "$1" "nova/$1.conf" every-service.conf >"$ETC/$1.conf"
}

serve_nova() { # serve_nova NAME PORT SERVICE APPLICATION [OPTION...]
    start "$1" controller env "OS_${3^^}_CONFIG_DIR=$ETC" "SERVICE_CONFIG_FILE=$ETC/$3.conf" \
        "OS_NOVA_CONFIG_FILES=$NOVA_VENV/etc/nova/api-paste.ini;nova.conf" \
        "$NOVA_VENV/bin/gunicorn" --config "$SETUP/gunicorn.conf.py" --bind "$CONTROLLER:$2" "${@:4}"
}

up_nova_glance() {
    start_glance
    mirror images
    ready Glance
}

up_nova_neutron() {
    local plugin=$STATE/plugins/fake_mechanism-1.dist-info # ML2 finds drivers only through entry points
    mkdir -p "$plugin"
    printf '%s\n' 'Metadata-Version: 2.1' 'Name: fake-mechanism' 'Version: 1' >"$plugin/METADATA"
    printf '%s\n' '[neutron.ml2.mechanism_drivers]' 'fake = fake_mechanism:Driver' >"$plugin/entry_points.txt"
    configure_for_nova neutron
    once neutron-tables neutron-db-manage --config-file "$ETC/neutron.conf" upgrade heads
    await_rabbitmq
    serve neutron 9696 neutron.conf neutron.wsgi.api:application --pythonpath "$DRIVERS,${plugin%/*}"
    await_api neutron http://controller:9696
    await_keystone
    mirror networks
    ready Neutron
}

up_nova_cinder() {
    configure_for_nova cinder
    once cinder-tables cinder-manage --config-file "$ETC/cinder.conf" db sync
    serve cinder 8776 cinder.conf cinder.wsgi.api:application
    await_rabbitmq
    start cinder-scheduler controller cinder-scheduler --config-file "$ETC/cinder.conf"
    start cinder-volume controller env "PYTHONPATH=$DRIVERS" cinder-volume --config-file "$ETC/cinder.conf"
    await_api cinder http://controller:8776
    await_keystone
    mirror volume_types
    await_process cinder-volume "${MIRROR[@]}" check_pool
    ready Cinder
}

up_placement() {
    configure_for_nova placement
    once placement-tables "$NOVA_VENV/bin/placement-manage" --config-file "$ETC/placement.conf" db sync
    serve_nova placement 8778 placement placement.wsgi.api:application
    await_api placement http://controller:8778
}

up_nova_compute() { # up_nova_compute HOST [OPTION...]: Nova keeps the node's UUID in state_path
    mkdir -p "$STATE/state/$1"
    printf '%s\n' '[DEFAULT]' "host = $1" "state_path = $STATE/state/$1" \
        '[oslo_concurrency]' "lock_path = $STATE/state/$1" >"$ETC/$1.conf"
    start "$1" controller env "SNAPSHOT_FILE=$STATE/snapshot.qcow2" "FAULT_FILE=$STATE/fault.json" \
        "$NOVA_VENV/bin/python" "$DRIVERS/run_compute.py" --config-file "$ETC/nova.conf" --config-file "$ETC/$1.conf" "${@:2}"
}

await_nova_host() { await_process "$1" "${MIRROR[@]}" check_host "$1"; }
discover_nova_hosts() { "${NOVA_MANAGE[@]}" cell_v2 discover_hosts; }

up_nova() {
    local name
    configure_for_nova nova
    once snapshot qemu-img create -f qcow2 -o cluster_size=4096 "$STATE/snapshot.qcow2" 16M
    once nova-api-tables "${NOVA_MANAGE[@]}" api_db sync
    once nova-cell0 "${NOVA_MANAGE[@]}" cell_v2 map_cell0
    once nova-cell1 "${NOVA_MANAGE[@]}" cell_v2 create_cell --name cell1
    once nova-tables "${NOVA_MANAGE[@]}" db sync
    up_placement
    await_keystone
    await_rabbitmq
    for name in nova-conductor nova-scheduler; do
        start $name controller "$NOVA_VENV/bin/$name" --config-file "$ETC/nova.conf"
    done
    serve_nova nova-api 8774 nova nova.wsgi.osapi_compute:application --workers 2
    serve_nova nova-metadata 8775 nova nova.wsgi.metadata:application
    await_api nova-api http://controller:8774
    await_api nova-metadata http://controller:8775
    for name in "${NOVA_HOSTS[@]}"; do up_nova_compute "$name"; done
    for name in "${NOVA_HOSTS[@]}"; do await_nova_host "$name"; done
    once nova-hosts discover_nova_hosts
    mirror flavors
    ready Nova
}

# A conductor drops the calls that arrive while it shuts down. A host whose heartbeat is dropped waits for the RPC
# timeout, and is then considered down. Calls that arrive later stay in the queue for the next conductor.
stop_nova_conductor() { # stop_nova_conductor [HOST...]
    local name
    [ $# != 0 ] || set -- "${NOVA_HOSTS[@]}"
    for name; do signal STOP "$name"; done
    stop nova-conductor
    for name; do signal CONT "$name"; done
}

up_cell2() { # optional: a second cell, whose two hosts keep shelved servers, and soft deletion, for tests/takeover
    local name config=(--config-file "$ETC/nova.conf" --config-file "$ETC/cell2.conf") hosts=(sim-010{1,2})
    local database=mysql+pymysql://openstack:$PASSWORD@controller/nova_cell2 broker=rabbit://openstack:$PASSWORD@controller:5672/cell2
    printf '%s\n' '[DEFAULT]' "transport_url = $broker" 'shelved_offload_time = -1' '[database]' "connection = $database" \
        >"$ETC/cell2.conf"
    printf '%s\n' '[DEFAULT]' 'reclaim_instance_interval = 86400' '[api]' 'metadata_cache_expiration = 15' >>"$ETC/nova.conf"
    create_database nova_cell2
    once nova-cell2 "${NOVA_MANAGE[@]}" cell_v2 create_cell --name cell2 --database_connection "$database" --transport-url "$broker"
    once nova-cell2-tables "$NOVA_VENV/bin/nova-manage" "${config[@]}" db sync --local_cell
    start nova-conductor2 controller "$NOVA_VENV/bin/nova-conductor" "${config[@]}"
    for name in "${hosts[@]}"; do up_nova_compute "$name" --config-file "$ETC/cell2.conf"; done
    for name in "${hosts[@]}"; do await_nova_host "$name"; done
    once nova-cell2-hosts discover_nova_hosts
    stop nova-api nova-metadata nova-scheduler # these and the conductor read the list of cells only once
    stop_nova_conductor
    for name in nova-api nova-metadata nova-scheduler nova-conductor; do start $name; done
    await_api nova-api http://controller:8774
    await_api nova-metadata http://controller:8775
    ready "Nova's second cell"
}

up_nova_keystone() {
    start_keystone
    mirror identity
    ready Keystone
}

up_all_with_nova() {
    ip address replace "$CONTROLLER/32" dev lo
    up_rabbitmq
    up_mariadb
    once nova-databases sql -e "$(render mariadb nova/databases.sql)"
    together up_nova_neutron up_nova_keystone up_nova_cinder up_nova_glance up_nova
    together "${@/#/up_}"
}
