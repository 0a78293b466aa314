# shellcheck shell=bash
# The services that start only on request. All of it runs on the controller, and can be repeated.

up_barbican() {
    configure barbican barbican.conf every-service.conf
    populate barbican
    # Barbican finds its file in HOME. Its own WSGI module would read the pipeline only from /etc/barbican.
    ln -sf "$ETC/barbican.conf" "$HOME/barbican.conf"
    serve barbican 9311 barbican.conf "paste.deploy:loadapp('config:$VENV/etc/barbican/barbican-api-paste.ini')"
    await_api barbican http://controller:9311
    ready Barbican
}

use_venv() { # use_venv GROUP: for the rest of this shell, and the processes that it starts
    VENV=$ROOT/.venv-$1 PATH=$ROOT/.venv-$1/bin:$PATH
    START_VARIABLES=("PATH=$PATH" "PYTHONPATH=$SETUP/drivers")
}

create_database() { sql -e "CREATE DATABASE IF NOT EXISTS $1 CHARACTER SET utf8mb3"; }

up_manila() (
    local config=(--config-file "$ETC/manila.conf")
    use_venv manila-cyborg
    install "$SETUP/mount" "$STATE/bin/"
    configure manila manila.conf every-service.conf
    create_database manila
    once manila-tables manila-manage "${config[@]}" db sync
    populate manila
    serve manila 8786 manila.conf manila.wsgi.api:application
    start manila-scheduler controller manila-scheduler "${config[@]}"
    start manila-share controller manila-share "${config[@]}"
    await_api manila http://controller:8786
    populate share_type
    await_process manila-share "${POPULATE[@]}" check_share_pools
    ready Manila
)

up_cyborg() (
    local n config=(--config-file "$ETC/cyborg.conf")
    use_venv manila-cyborg
    configure cyborg cyborg.conf every-service.conf
    create_database cyborg
    once cyborg-tables cyborg-dbsync "${config[@]}" upgrade
    populate cyborg
    serve cyborg 6666 cyborg.conf cyborg.wsgi.api:application
    start cyborg-conductor controller cyborg-conductor "${config[@]}"
    await_api cyborg http://controller:6666
    for n in 1 2; do # one after the other: Cyborg drops a device if another host creates its trait at the same time
        start host$n-cyborg host$n cyborg-agent "${config[@]}"
        await_process host$n-cyborg "${POPULATE[@]}" check_device host$n
    done
    ready Cyborg
)

up_fencing() { :; } # only packages: the tests start their own BMC
