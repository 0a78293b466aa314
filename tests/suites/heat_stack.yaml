heat_template_version: 2021-04-16
parameters:
  image: {type: string}
  flavor: {type: string}
  cidr: {type: string, default: 127.102.0.0/24}
resources:
  network: {type: OS::Neutron::Net, properties: {name: of-stack}}
  subnet: {type: OS::Neutron::Subnet, properties: {network: {get_resource: network}, cidr: {get_param: cidr}}}
  router: {type: OS::Neutron::Router, properties: {name: of-stack, external_gateway_info: {network: public}}}
  interface: {type: OS::Neutron::RouterInterface, properties: {router: {get_resource: router}, subnet: {get_resource: subnet}}}
  port: {type: OS::Neutron::Port, properties: {network: {get_resource: network}, fixed_ips: [{subnet: {get_resource: subnet}}]}}
  front:
    type: OS::Nova::Server
    properties: {name: front, image: {get_param: image}, flavor: {get_param: flavor}, networks: [{port: {get_resource: port}}]}
  address:
    type: OS::Neutron::FloatingIP
    depends_on: interface
    properties: {floating_network: public, port_id: {get_resource: port}}
  workers:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 2
      resource:
        type: OS::Nova::Server
        properties: {name: worker, image: {get_param: image}, flavor: m1.tiny, networks: [{subnet: {get_resource: subnet}}]}
  grow:
    type: OS::Heat::ScalingPolicy
    properties: {auto_scaling_group_id: {get_resource: workers}, adjustment_type: change_in_capacity, scaling_adjustment: 1}
  handle: {type: OS::Heat::WaitConditionHandle}
outputs:
  address: {value: {get_attr: [address, floating_ip_address]}}
  signal_url: {value: {get_attr: [grow, signal_url]}}
