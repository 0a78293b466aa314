# The fence devices of the compute hosts: [ha] fencing_file of the conductors. See docs/admin/host-failures.md.
hosts:
  - name: compute1
    check: [192.0.2.11, 198.51.100.11]  # its management and storage addresses
    fence:
      - agent: fence_ipmilan
        options: {ip: 203.0.113.11, username: admin, password: BMC_PASSWORD, lanplus: 1}
      - command: [/usr/local/sbin/pdu, "off", rack1, "4"]  # works also when the BMC has no power
        status_command: [/usr/local/sbin/pdu, status, rack1, "4"]
  - name: "compute*"
    fence:
      - agent: fence_redfish
        options: {ip: "{host}.bmc.example.org", username: admin, password: BMC_PASSWORD}
