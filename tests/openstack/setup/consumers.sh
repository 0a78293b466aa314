# shellcheck shell=bash
# The optional services that use Compute. All of it runs on the controller, and can be repeated.

use_consumer() { # use_consumer SERVICE: for the rest of this shell. Also writes etc/SERVICE.conf and sets CONFIG.
    use_venv consumers
    mkdir -p "$STATE/state/$1"
    render "$1" "consumers/$1.conf" every-service.conf >"$ETC/$1.conf"
    CONFIG=(--config-file "$ETC/$1.conf")
    populate "$1"
}

send_notifications() {
    [ ! -e "$ETC/notifications.conf" ] || return 0
    render nova consumers/notifications.conf >"$ETC/notifications.conf"
    stop kn-{api,conductor,scheduler}
    start_kilonova
}

up_heat() (
    use_consumer heat
    cp "$SETUP/conf/consumers/heat-policy.yaml" "$ETC/"
    create_database heat
    once heat-tables heat-manage "${CONFIG[@]}" db_sync
    serve heat 8004 heat.conf heat.wsgi.api:application
    serve heat_cfn 8000 heat.conf heat.wsgi.cfn:application
    start heat-engine controller heat-engine "${CONFIG[@]}"
    await_api heat http://controller:8004
    await_api heat_cfn http://controller:8000
    await_process heat-engine "${POPULATE[@]}" check_heat_engine
    ready Heat
)

up_ceilometer() ( # The tests start the compute agents, with `start_polling`.
    local file
    send_notifications
    use_consumer ceilometer
    for file in {pipeline,event_pipeline,polling}.yaml; do render ceilometer "consumers/$file" >"$ETC/$file"; done
    start ceilometer controller ceilometer-agent-notification "${CONFIG[@]}"
    await_process ceilometer test -e "$STATE/state/ceilometer/events"
    ready Ceilometer
)

start_polling() ( # start_polling METHOD: Ceilometer's compute agents, with this method of discovery
    local n
    use_venv consumers
    printf '[compute]\ninstance_discovery_method = %s\n' "$1" | cat "$ETC/ceilometer.conf" - >"$ETC/polling.conf"
    for n in 1 2; do
        start host$n-ceilometer host$n ceilometer-polling --polling-namespaces compute --config-file "$ETC/polling.conf"
    done
)

up_octavia() ( # up_octavia [OPTIONS]: further lines of its configuration, for a worker that does not run yet
    use_consumer octavia
    sed -i "s/@NETWORK@/$("${POPULATE[@]}" print_amphora_network)/" "$ETC/octavia.conf"
    echo "${1:-}" >>"$ETC/octavia.conf"
    create_database octavia
    once octavia-tables octavia-db-manage "${CONFIG[@]}" upgrade head
    serve octavia 9876 octavia.conf octavia.wsgi.api:application
    start octavia-worker controller octavia-worker "${CONFIG[@]}"
    await_api octavia http://controller:9876
    await_process octavia-worker has_logged octavia-worker 'Starting V2 consumer'
    ready Octavia
)

up_bind() {
    mkdir -p /var/lib/bind
    render bind consumers/named.conf >/var/lib/bind/named.conf
    once bind-key rndc-confgen -a -c /var/lib/bind/rndc.key
    start bind controller named -g -n 1 -c /var/lib/bind/named.conf
}

publish_ports() {
    [ ! -e "$STATE/done/neutron-designate" ] || return 0
    touch "$STATE/done/neutron-designate"
    stop neutron
    up_neutron
}

up_designate() (
    local name
    send_notifications
    publish_ports
    up_bind
    use_consumer designate
    create_database designate
    once designate-tables designate-manage "${CONFIG[@]}" database sync
    ln -sf "$VENV/etc/designate/api-paste.ini" "$ETC/" # the API reads only the one beside its configuration
    serve designate 9001 designate.conf designate_api:application
    for name in designate-{central,mdns,worker,producer}; do start "$name" controller "$name" "${CONFIG[@]}"; done
    await_api designate http://controller:9001
    await_process designate-central has_logged designate-central 'Starting central'
    render designate consumers/pools.yaml >"$ETC/pools.yaml"
    once designate-pool designate-manage "${CONFIG[@]}" pool update --file "$ETC/pools.yaml"
    ready Designate
)

start_sink() ( # start_sink ZONE: Designate's service that publishes all new servers in the zone with this id
    use_venv consumers
    printf '[handler:nova_fixed]\nzone_id = %s\n' "$1" | cat "$ETC/designate.conf" - >"$ETC/sink.conf"
    start designate-sink controller designate-sink --config-file "$ETC/sink.conf"
)

up_ironic() (
    use_consumer ironic
    create_database ironic
    once ironic-tables ironic-dbsync "${CONFIG[@]}" create_schema
    start ironic controller ironic "${CONFIG[@]}"
    await_api ironic http://controller:6385
    await_process ironic has_logged ironic 'Successfully started conductor'
    ready Ironic
)
