heat_template_version: 2021-04-16
parameters:
  image: {type: string}
  network: {type: string}
  second_network: {type: string, default: ""}
  flavor: {type: string, default: m1.nano}
  label: {type: string, default: first}
conditions:
  one_network: {equals: [{get_param: second_network}, ""]}
resources:
  server:
    type: OS::Nova::Server
    properties:
      name: {get_param: label}
      image: {get_param: image}
      flavor: {get_param: flavor}
      key_name: key
      metadata: {label: {get_param: label}}
      tags: [{get_param: label}]
      networks:
        if:
          - one_network
          - [{network: {get_param: network}}]
          - [{network: {get_param: network}}, {network: {get_param: second_network}}]
  volume:
    type: OS::Cinder::Volume
    properties: {size: 1}
  attachment:
    type: OS::Cinder::VolumeAttachment
    properties: {instance_uuid: {get_resource: server}, volume_id: {get_resource: volume}}
outputs:
  server: {value: {get_resource: server}}
  volume: {value: {get_resource: volume}}
