# shellcheck shell=bash
# The variant takeover, with Nova 29 and Placement 11, the oldest releases that Kilonova takes over.

# shellcheck source=/dev/null
. "$SETUP/takeover.sh"

NOVA_VENV=$(realpath -m "$ROOT/.venv-nova-releases/29")
NOVA_MANAGE[0]=$NOVA_VENV/bin/nova-manage
APPLICATIONS=({nova.api.{openstack.compute,metadata},placement}'.wsgi:init_application()')
API_OPTIONS=(--threads 1 --workers 2) # a thread of gunicorn hangs once Nova has loaded eventlet

install_variant() {
    "$ROOT/tests/takeover/install-releases" 29
    "$ROOT/.venv/bin/uv" pip install --quiet --python "$NOVA_VENV" --constraint "$ROOT/requirements/nova.lock" --no-deps \
        gunicorn pymemcache python-memcached
    link_libvirt "$NOVA_VENV"
}
