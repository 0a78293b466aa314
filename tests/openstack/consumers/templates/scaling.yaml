heat_template_version: 2021-04-16
parameters:
  image: {type: string}
  network: {type: string}
resources:
  apart:
    type: OS::Nova::ServerGroup
    properties: {policies: [anti-affinity]}
  servers:
    type: OS::Heat::AutoScalingGroup
    properties:
      min_size: 1
      max_size: 2
      resource:
        type: OS::Nova::Server
        properties:
          image: {get_param: image}
          flavor: m1.nano
          key_name: key
          networks: [{network: {get_param: network}}]
          scheduler_hints: {group: {get_resource: apart}}
          user_data_format: RAW
          user_data: "#!/bin/sh\necho by Heat >/scaled\n"
  grow:
    type: OS::Heat::ScalingPolicy
    properties: {auto_scaling_group_id: {get_resource: servers}, adjustment_type: change_in_capacity, scaling_adjustment: 1}
  shrink:
    type: OS::Heat::ScalingPolicy
    properties: {auto_scaling_group_id: {get_resource: servers}, adjustment_type: change_in_capacity, scaling_adjustment: -1}
outputs:
  grow: {value: {get_attr: [grow, alarm_url]}}
  shrink: {value: {get_attr: [shrink, alarm_url]}}
