# shellcheck shell=bash
# Kilonova as docs/deploy/distributed.md and libvirt-hosts.md set it up. It runs from the checkout that $STATE/checkout links to.

KILONOVA=(env "PYTHONPATH=$STATE/checkout" "$ROOT/.venv/bin/kilonova")
AGENT=(env "PYTHONPATH=$STATE/checkout" "$ROOT/.venv-system/bin/kilonova" agent)
AS_AGENT=() # the words that start an agent as its user
KILONOVA_PROCESSES=(kn-{placement,api,metadata,consoleproxy,conductor,scheduler,agent1,agent2})

example() { # example FILE [HOST'S NUMBER]: prints a file of the manual with this cloud's addresses and passwords
    sed -E "s|postgresql://|mysql+pymysql://|; s|http://controller:5000|https://controller:5000|
        s|^#? ?cafile = .*|cafile = $ETC/ca.pem|; s|PASSWORD_KEY|$(cat "$ETC/key")|
        s/(DATABASE|RABBIT|SERVICE)_PASSWORD|METADATA_SECRET/$PASSWORD/
        s|= compute1|= host${2:-}|; s|192\.0\.2\.11|198.51.100.${2:-}|; s|= kvm|= qemu|; /^(log_dir|swtpm_enabled)/d" \
        "$STATE/checkout/examples/config/$1"
}

list_extra_options() { cat "$SETUP/conf/kilonova-extra.conf"; }
prepare_agent() { on "host$1" install -d -m 0710 -g libvirt-qemu /var/lib/kilonova-compute; }

configure_kilonova() { # etc/extra.conf, if somebody has written it, overrides the examples
    local n extra
    extra=$(list_extra_options && cat "$ETC"/{notifications,extra}.conf 2>/dev/null || true)
    { example kilonova.conf && echo "$extra"; } >"$ETC/kilonova.conf"
    example placement.conf >"$ETC/placement.conf"
    for n in 1 2; do
        { example libvirt-agent.conf $n && echo "$extra"; } >"$ETC/agent$n.conf"
    done
}

up_agents() {
    local n
    for n in 1 2; do
        await test -e "$STATE/done/host$n-secret"
        prepare_agent $n
        start kn-agent$n host$n "${AS_AGENT[@]}" "${AGENT[@]}" --config-file "$ETC/agent$n.conf"
    done
}

up_kilonova() { start_kilonova; }

start_kilonova() {
    local n config=(--config-file "$ETC/kilonova.conf") placement=(--config-file "$ETC/placement.conf")
    configure_kilonova
    once kilonova-tables "${KILONOVA[@]}" db sync "${config[@]}" "${placement[@]}"
    once kilonova-cell0 "${KILONOVA[@]}" cell map_cell0 "${config[@]}"
    once kilonova-cell1 "${KILONOVA[@]}" cell create_cell --name cell1 "${config[@]}"
    once kilonova-all-tables "${KILONOVA[@]}" db sync "${config[@]}" "${placement[@]}"
    await_keystone
    once kilonova-users env "KILONOVA_SERVICE_PASSWORD=$PASSWORD" "${KILONOVA[@]}" bootstrap \
        --compute-url http://controller:8774/v2.1 --placement-url http://controller:8778
    await_rabbitmq
    start kn-placement controller "${KILONOVA[@]}" placement --host "$CONTROLLER" --port 8778 "${placement[@]}"
    start kn-api controller "${KILONOVA[@]}" api --host "$CONTROLLER" --port 8774 "${config[@]}"
    start kn-metadata controller "${KILONOVA[@]}" metadata --host "$CONTROLLER" --port 8775 "${config[@]}"
    start kn-consoleproxy controller "${KILONOVA[@]}" consoleproxy --host "$CONTROLLER" "${config[@]}"
    start kn-conductor controller "${KILONOVA[@]}" conductor --instance 1 "${config[@]}"
    start kn-scheduler controller "${KILONOVA[@]}" scheduler --instance 1 "${config[@]}"
    up_agents
    for n in "${KILONOVA_PROCESSES[@]}"; do await_ready "$n"; done
    once kilonova-hosts "${KILONOVA[@]}" cell discover_hosts "${config[@]}"
    populate flavors
    ready "Kilonova from $(readlink "$STATE/checkout")"
}

await_ready() { await_process "$1" has_logged "$1" ^ready; }

restart_kilonova() { # restart_kilonova CHECKOUT
    [ -d "$1/kilonova" ] || fail "$1 is not a checkout of Kilonova."
    stop "${KILONOVA_PROCESSES[@]}"
    ln -sfn "$(realpath "$1")" "$STATE/checkout"
    rm -f "$STATE/done/kilonova-all-tables"
    start_kilonova
}
