- name: default
  ns_records: [{hostname: ns.openstack.test., priority: 1}]
  nameservers: [{host: 127.0.0.1, port: 53}]
  targets:
    - type: bind9
      masters: [{host: 127.0.0.1, port: 5354}]
      options: {host: 127.0.0.1, port: 53, rndc_host: 127.0.0.1, rndc_port: 953, rndc_key_file: /var/lib/bind/rndc.key}
