
# What the test cloud needs besides the lines of the manual.
kolla_container_engine: podman
docker_registry: localhost
openstack_tag: test
network_interface: mgmt
kolla_internal_vip_address: 198.51.100.1
nova_compute_virt_type: qemu
openstack_service_workers: 2
nova_compute_startup_delay: 0
prechecks_enable_host_ntp_checks: false # all machines have one clock
kolla_toolbox_extra_volumes: "{{ default_extra_volumes + ['@KOLLA_VENV@:@KOLLA_VENV@:ro'] }}"

# kolla's limits for libvirt can exceed those of the machine.
nova_libvirt_dimensions: {}
qemu_max_files: 4096
qemu_max_processes: 4096

# The other services run on the controller.
enable_openstack_core: false
enable_nova: true
enable_cinder: true
cinder_backend_ceph: true
enable_fluentd: false
enable_haproxy: false
enable_mariadb: false
enable_memcached: false
enable_proxysql: false
enable_rabbitmq: false
database_address: 198.51.100.10
keystone_internal_url: https://controller:5000
keystone_public_url: https://controller:5000
glance_internal_endpoint: http://controller:9292
openstack_cacert: /etc/ssl/test-ca.pem
default_extra_volumes: ["@STATE@/etc/ca.pem:/etc/ssl/test-ca.pem:ro"]
