# shellcheck shell=bash
# The variant takeover, with Neutron's Open vSwitch agent and hybrid plugging.

for part in takeover ovs-agents; do
    # shellcheck source=/dev/null
    . "$SETUP/$part.sh"
done

NOVA_TEMPLATES=(takeover/ovs.conf)
