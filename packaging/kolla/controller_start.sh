# shellcheck shell=bash
# kolla_start reads this file in the images of the API and the conductor, before it runs the container's command.

# kolla-ansible takes any output of a bootstrap container for a change.
nova-manage() { command nova-manage "$@" | sed '/ is at revision .* already$/d'; }

. kolla_nova_base_start # exits in a bootstrap container
kilonova_password_key /etc/nova/nova.conf
