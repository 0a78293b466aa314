# shellcheck shell=bash
# Reads commands from the manual, so that the KVM hosts are installed with what operators would type.

manual() { # manual PAGE HEADING NUMBER: prints a block of code from a section, counted from 1; fails if there is none
    awk -v heading="$2" -v wanted="$3" '
        /^```/ { code = !code; number += code; next }
        !code && /^#+ / { sub(/^#+ /, ""); inside = $0 == heading; number = 0 }
        code && inside && number == wanted { print; found = 1 }
        END { if (!found) { print FILENAME " has no block " wanted " below " heading >"/dev/stderr"; exit 1 } }
    ' "$ROOT/docs/$1.md"
}

host_manual() { manual deploy/libvirt-hosts "$@"; }
