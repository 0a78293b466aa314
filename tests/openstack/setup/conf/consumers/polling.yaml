sources:
  - name: guests
    interval: 5
    meters: [power.state, cpu, memory.usage, disk.device.capacity, disk.device.write.bytes, network.incoming.bytes]
