#!/bin/sh
# Makes or renews a virtual environment from a lock file, with the Python of .python-version if that is in PATH,
# and else with any Python 3.11 or newer.
#
#   tools/venv.sh DIRECTORY [LOCKFILE [editable]]
#
# The variable PYTHON selects the interpreter; an environment of another one is replaced.
# "editable" also installs this checkout into it, so that DIRECTORY/bin/kilonova runs the files you edit.
# What can go wrong on a fresh machine is said in one sentence on standard error, with a non-zero exit.
set -u
newline='
'
dir=$1 lock=${2:-} editable=${3:-}
root=$(cd "$(dirname "$0")/.." && pwd)

fail() {
    printf '%s\n' "$*" >&2
    exit 1
}

works() { # does "$1" run, and is it new enough? (a version manager's shim may exist without a Python behind it)
    "$1" -c 'import sys; sys.exit(sys.version_info < (3, 11))' >/dev/null 2>&1
}

identify() {
    "$1" -c 'import os, sys; print(os.path.realpath(sys.base_prefix), sys.version)'
}

find_python() { # sets $python to the first usable one of the given names
    newest_without_venv=
    for name in "$@"; do
        # every one of that name in PATH, not only the first: an old one may stand before it
        old_ifs=$IFS
        IFS=$newline
        set -- $(candidates "$name")
        IFS=$old_ifs
        for candidate in "$@"; do
            works "$candidate" || continue
            if "$candidate" -c 'import venv, ensurepip' >/dev/null 2>&1; then
                python=$candidate
                return
            fi
            newest_without_venv=$candidate
        done
    done
    if [ -n "$newest_without_venv" ]; then
        fail "$newest_without_venv has no venv module: install it (on Debian or Ubuntu: apt-get install python3-venv) and run make again."
    fi
    [ -z "${PYTHON:-}" ] || fail "PYTHON=$PYTHON does not name a working Python 3.11 or newer."
    fail "Python 3.11 or newer is needed and none was found in PATH: install one, or name it with make PYTHON=/path/to/python3.x."
}

candidates() {
    case $1 in */*) printf '%s\n' "$1"; return ;; esac
    IFS=:
    for folder in $PATH; do
        [ -x "${folder:-.}/$1" ] && printf '%s\n' "${folder:-.}/$1"
    done
}

create() {
    rm -rf "$dir"
    "$python" -m venv "$dir" || fail "$python could not make a virtual environment in $root/$dir: its message is above."
}

install() {
    "$dir/bin/python" -m pip install -q --disable-pip-version-check "$@"
}

[ -z "$lock" ] || [ -f "$root/$lock" ] || fail "$lock is missing from $root: the checkout is not complete."
[ -w "$root" ] || fail "$root cannot be written to, so no virtual environment can be made in it: use a copy of the checkout that is yours."

cd "$root" || exit 1
if [ -n "${PYTHON:-}" ]; then
    find_python "$PYTHON"
    if ! works "$dir/bin/python" || [ "$(identify "$python")" != "$(identify "$dir/bin/python")" ]; then
        create
    fi
elif ! works "$dir/bin/python"; then # none yet, half-made, or its Python is gone
    find_python "python$(cat .python-version)" python3 python3.14 python3.13 python3.12 python3.11 python
    create
fi
[ -n "$lock" ] || exit 0
install --no-deps --require-hashes -r "$lock" || fail "The packages of $lock could not be installed: pip's message is above (behind a proxy, set HTTPS_PROXY)."
if [ -n "$editable" ]; then
    install --no-deps --no-build-isolation -e . || fail "This checkout could not be installed into $dir: pip's message is above."
fi
