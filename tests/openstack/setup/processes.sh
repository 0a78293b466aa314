# shellcheck shell=bash
# Runs commands on the machines, and starts and stops named processes.
#
# pid/NAME has the id and start time of nsenter or unshare, whose only child is the program. The controller's id is one
# of the real machine. All others are the controller's, which sees the processes of the hosts too.

START_VARIABLES=() # NAME=VALUE: added to the environment of a process, also when it is started again

fail() {
    echo "$*" >&2
    exit 1
}

start_time() { # start_time PID: prints nothing for a process that has ended
    local stat fields
    { read -r stat <"/proc/$1/stat"; } 2>/dev/null || return 0
    read -ra fields <<<"${stat##*) }"
    [ "${fields[0]}" = Z ] || echo "${fields[19]}"
}

pid_of() { # pid_of NAME: fails unless it runs
    local pid started
    [ -e "$STATE/pid/$1" ] && read -r pid started <"$STATE/pid/$1" &&
        [ -n "$started" ] && [ "$(start_time "$pid")" = "$started" ] && echo "$pid"
}

runs() { pid_of "$1" >/dev/null; }
has_ended() { ! runs "$1"; }
on_controller() { grep -qsxF "$STATE controller" /run/machine; }

entry_to() { # entry_to MACHINE: sets ENTRY to the words that run a command there
    local pid namespace=pid_for_children
    if [ "$1" = controller ] && on_controller; then
        pid=1 namespace=pid
    else
        pid=$(pid_of "$1") || fail "$1 is not running. Start the cloud with: $0 up"
    fi
    ENTRY=(nsenter --target "$pid" --net --mount --uts "--pid=/proc/$pid/ns/$namespace" "--wdns=$PWD")
}

on() { # on MACHINE COMMAND...
    entry_to "$1"
    "${ENTRY[@]}" "${@:2}"
}

close_inherited_files() { # A daemon would otherwise hold its caller's locks and pipes for ever.
    local file number
    for file in /proc/self/fd/*; do
        number=${file##*/}
        [ "$number" -le 2 ] || exec {number}>&-
    done
}

spawn() { # spawn NAME COMMAND...
    echo "== started at $(date +%T)" >>"$STATE/log/$1.log"
    (
        close_inherited_files
        exec setsid "${@:2}"
    ) >>"$STATE/log/$1.log" 2>&1 </dev/null &
    echo "$! $(start_time $!)" >"$STATE/pid/$1"
    disown
}

start() { # start NAME [MACHINE COMMAND...]: unless it runs; by default with its last command
    local name=$1 words
    runs "$name" && return
    [ $# = 1 ] || printf '%s\0' "$2" "${START_VARIABLES[@]}" "${@:3}" >"$STATE/commands/$name"
    mapfile -d '' words <"$STATE/commands/$name"
    entry_to "${words[0]}"
    spawn "$name" "${ENTRY[@]}" env --chdir=/ --ignore-environment "${ENVIRONMENT[@]}" "${words[@]:1}"
}

signal() { # signal SIGNAL NAME: fails unless it runs
    local parent child
    parent=$(pid_of "$2") && child=$(pgrep -P "$parent") && kill "-$1" "$child" || return
    # nsenter stops itself when its child is stopped, and would never notice more.
    [ "$1" = STOP ] || kill -CONT "$parent" 2>/dev/null || true
}

stop() { # stop NAME...: with SIGKILL for those that still run after 20 seconds
    local name deadline=$((SECONDS + 20))
    for name; do signal TERM "$name" || true; done
    for name; do
        while runs "$name"; do
            [ $SECONDS -lt $deadline ] || signal KILL "$name" || true
            sleep 0.1
        done
    done
}

crash() { # crash NAME: kills it together with its children
    local parent child
    parent=$(pid_of "$1") && child=$(pgrep -P "$parent") || return 0
    kill -KILL "$child" $(pgrep -P "$child") 2>/dev/null || true
    await has_ended "$1"
}

await() { # await COMMAND...: repeats it until it succeeds
    local deadline=$((SECONDS + 600))
    until "$@" >/dev/null 2>&1; do
        [ $SECONDS -lt $deadline ] || fail "Gave up waiting for: $*"
        kill -0 $$ 2>/dev/null || exit 1 # see `together`
        sleep 0.3
    done
}

await_process() { # await_process NAME COMMAND...: the same, but fails as soon as the process has ended
    await ended_or "$@"
    runs "$1" || fail "$1 has ended: $(tail -n 20 "$STATE/log/$1.log")"
}

ended_or() { has_ended "$1" || "${@:2}"; }

has_logged() { # has_logged NAME PATTERN: since its last start
    awk -v "pattern=$2" '/^== started/ {found = 0} $0 ~ pattern {found = 1} END {exit !found}' "$STATE/log/$1.log"
}

once() { # once NAME COMMAND...: unless it has succeeded for this state directory
    local log=$STATE/log/setup-$1.log
    [ ! -e "$STATE/done/$1" ] || return 0
    "${@:2}" >"$log" 2>&1 || fail "Failed: ${*:2}"$'\n'"$(tail -n 20 "$log")"
    touch "$STATE/done/$1"
}

together() { # together COMMAND...: runs them in parallel, each given as one string of words; fails if one does
    local command pids=() pid
    for command; do
        (
            trap '[ $? = 0 ] || kill $$' EXIT # the others may be waiting for this one
            $command
        ) &
        pids+=($!)
    done
    for pid in "${pids[@]}"; do
        wait "$pid"
    done
}
