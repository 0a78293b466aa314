# The modules read the credentials that `eval "$(kilonova env)"` has set. A second run changes nothing.
- name: Create a database server with a volume
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Import the public SSH key, if the variable public_key_file names one
      openstack.cloud.keypair:
        name: database
        public_key_file: "{{ public_key_file | expanduser }}"
      when: public_key_file is defined

    - name: Create a security group for PostgreSQL
      openstack.cloud.security_group:
        name: database
        security_group_rules:
          - { protocol: tcp, port_range_min: 5432, port_range_max: 5432, remote_ip_prefix: 10.0.0.0/16 }

    - name: Create the server
      openstack.cloud.server:
        name: database
        flavor: m1.small
        image: cirros-0.6.3-x86_64-disk
        key_name: "{{ 'database' if public_key_file is defined else omit }}"
        network: private
        security_groups: [database]
        auto_ip: false
      register: created

    - name: Create the volume
      openstack.cloud.volume:
        name: database-data
        size: 10

    - name: Attach the volume
      openstack.cloud.server_volume:
        server: database
        volume: database-data

    - name: Show the server's address
      ansible.builtin.debug:
        msg: "database is {{ created.server.status }} at {{ created.server.addresses.private[0].addr }}"
