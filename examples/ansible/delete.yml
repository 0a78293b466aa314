- name: Delete what create.yml has created
  hosts: localhost
  gather_facts: false
  tasks:
    - name: Delete the server
      openstack.cloud.server:
        name: database
        state: absent

    - name: Delete the volume
      openstack.cloud.volume:
        name: database-data
        state: absent

    - name: Delete the security group
      openstack.cloud.security_group:
        name: database
        state: absent

    - name: Delete the key pair
      openstack.cloud.keypair:
        name: database
        state: absent
