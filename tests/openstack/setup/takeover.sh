# shellcheck shell=bash
# The variant in which OpenStack's Nova runs the two libvirt hosts, until tests/takeover replaces it with Kilonova.
# These functions replace those of the same names. Nova and Kilonova use the same ports, so the catalog stays as it is.

PACKAGES+=(ovmf genisoimage)
GLANCE_TEMPLATES=(takeover/glance.conf)
NEUTRON_TEMPLATES=(takeover/neutron.conf)
NOVA_TEMPLATES=() # see takeover-kvm.sh
API_OPTIONS=() # of gunicorn
APPLICATIONS=({nova.wsgi.{osapi_compute,metadata},placement.wsgi.api}:application) # see takeover-29.sh

install_variant() {
    install_services nova
    link_libvirt "$ROOT/.venv-nova"
}

make_nova_databases() { # make_nova_databases NAME: with empty tables, and etc/NAME.conf and etc/NAME-placement.conf for them
    local database manage=("$NOVA_VENV/bin/nova-manage" --config-file "$ETC/$1.conf")
    mkdir -p "$STATE"/state/{nova,placement}
    render nova takeover/nova.conf every-service.conf "${NOVA_TEMPLATES[@]}" | sed "s|@controller/nova|@controller/$1|" >"$ETC/$1.conf"
    render placement nova/placement.conf every-service.conf | sed "s|@controller/placement|@controller/$1_placement|" \
        >"$ETC/$1-placement.conf"
    for database in "$1"{,_api,_cell0,_placement}; do create_database "$database"; done
    "${manage[@]}" api_db sync &&
        "${manage[@]}" cell_v2 map_cell0 &&
        "${manage[@]}" cell_v2 create_cell --name cell1 &&
        "${manage[@]}" db sync &&
        "$NOVA_VENV/bin/placement-manage" --config-file "$ETC/$1-placement.conf" db sync
}

configure_nova_host() { # configure_nova_host NUMBER: etc/compute.conf, if somebody has written it, is appended
    {
        render nova takeover/nova.conf every-service.conf takeover/compute.conf "${NOVA_TEMPLATES[@]}" |
            sed "/^connection = /d; \|^state_path = $STATE|d; s|@NUMBER@|$1|; s|@NOVA_VENV@|$NOVA_VENV|"
        cat "$ETC/compute.conf" 2>/dev/null || true
    } >"$ETC/nova-compute$1.conf"
}

prepare_nova_host() { # prepare_nova_host NUMBER
    await test -e "$STATE/done/host$1-secret"
    on "host$1" install -d -m 0755 /var/lib/nova/instances /var/lib/libvirt/qemu/nvram
}

start_placement() { # start_placement NAME: on the databases of this name
    cp "$ETC/$1-placement.conf" "$ETC/placement.conf"
    serve_nova placement 8778 placement "${APPLICATIONS[2]}"
    await_api placement http://controller:8778
}

start_nova() { # start_nova NAME: on the databases of this name
    local n name START_VARIABLES=("REQUESTS_CA_BUNDLE=$ETC/ca.pem") # Nova calls Manila as the user without its cafile
    [ "$1" = nova ] || cp "$ETC/$1.conf" "$ETC/nova.conf"
    for name in nova-conductor nova-scheduler; do
        start $name controller "$NOVA_VENV/bin/$name" --config-file "$ETC/nova.conf"
    done
    serve_nova nova-api 8774 nova "${APPLICATIONS[0]}" "${API_OPTIONS[@]}"
    serve_nova nova-metadata 8775 nova "${APPLICATIONS[1]}" "${API_OPTIONS[@]}"
    for n in 1 2; do
        configure_nova_host $n
        prepare_nova_host $n
        start nova-compute$n host$n "$NOVA_VENV/bin/python" "$DRIVERS/nova-compute" --config-file "$ETC/nova-compute$n.conf"
    done
    await_api nova-api http://controller:8774
    await_api nova-metadata http://controller:8775
}

up_kilonova() {
    local n
    once nova-tables make_nova_databases nova
    await_keystone
    once nova-users env "KILONOVA_SERVICE_PASSWORD=$PASSWORD" "${KILONOVA[@]}" bootstrap \
        --compute-url http://controller:8774/v2.1 --placement-url http://controller:8778
    await_rabbitmq
    start_placement nova
    start_nova nova
    for n in 1 2; do await_process nova-compute$n "${MIRROR[@]}" check_host host$n; done
    once nova-hosts "${NOVA_MANAGE[@]}" cell_v2 discover_hosts
    populate flavors
    ready Nova
}

hand_hosts_to() { # hand_hosts_to nova|kilonova: without a takeover, so the hosts must have no guests
    if [ "$1" = nova ]; then
        stop kn-agent{1,2} && stop "${KILONOVA_PROCESSES[@]}"
        start_placement nova
        start_nova nova
    else
        stop nova-compute{1,2} && stop nova-{api,metadata,conductor,scheduler} placement
        start_kilonova
    fi
}
