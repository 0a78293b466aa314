# A cloud with the names that some infrastructure code expects: kilonova up --cloud-file cloud.yaml
defaults: false  # no m1.* flavors, placeholder images, or networks public and private
region: GRA11
zones: [az1, az2]
hosts:
  - {name: compute, count: 4}  # compute-1 to compute-4, which take turns in the zones
  - {name: big, zone: az1, vcpus: 128, ram: 1048576}

flavors:
  - {name: gp.small, id: "101", vcpus: 2, ram: 4096, disk: 20}
  - name: gp.large
    vcpus: 8
    ram: 32768
    disk: 80
    extra_specs:
      hw:cpu_sockets: 1

images:
  - name: Ubuntu 24.04
    id: 5d4c1e9a-7b52-4a0e-9f3c-2a6b8d1e0f24
    min_disk: 8
    tags: [lts]
    properties: {os_distro: ubuntu, os_version: 24.04}

networks:
  - name: ext-net
    id: 0f6b2c1e-3d4a-4b5c-8d7e-9a0b1c2d3e4f
    external: true
    subnets: [{cidr: 203.0.113.0/24}]
  - name: office
    gateway: ext-net
    subnets:
      - cidr: 192.168.10.0/24
        dns_nameservers: [192.0.2.53]

routers:
  - {name: spare, gateway: ext-net}  # besides office-router, which `gateway` has made

security_groups:
  - name: SSH
    rules:
      - {protocol: tcp, port_range_min: 22, port_range_max: 22, remote_ip_prefix: 192.0.2.0/24}

keypairs: [{name: deploy}]  # add public_key to log in to QEMU guests

volume_types: [{name: ssd}]

projects:
  - name: shop  # the user demo works in the first project
    quotas:
      compute: {instances: 50, cores: 200, ram: 512000}
      network: {floatingip: 20, security_group: 50}
      volume: {volumes: 50}
