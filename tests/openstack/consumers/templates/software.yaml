# cloud-init gets the address of the server's metadata in Heat from the user data, and os-collect-config polls it.
heat_template_version: 2021-04-16
parameters:
  image: {type: string}
  network: {type: string}
  flavor: {type: string}
  word: {type: string}
resources:
  server:
    type: OS::Nova::Server
    properties:
      image: {get_param: image}
      flavor: {get_param: flavor}
      key_name: key
      networks: [{network: {get_param: network}}]
      software_config_transport: POLL_SERVER_CFN
      user_data_format: SOFTWARE_CONFIG
      user_data: |
        #!/usr/bin/python3
        """Starts the agent, which calls this script again when the metadata changes."""
        import json, os, subprocess, sys
        from pathlib import Path
        from urllib.request import Request, urlopen

        if sys.argv[1:] != ["apply"]:
            cfn = json.loads(Path("/var/lib/heat-cfntools/cfn-init-data").read_text())["os-collect-config"]["cfn"]
            lines = ["[DEFAULT]", f"command = {__file__} apply", "polling_interval = 5", "[cfn]"]
            Path("/agent.conf").write_text("\n".join(lines + [f"{name} = {value}" for name, value in cfn.items()]))
            subprocess.run(["systemd-run", "-pStandardError=journal+console", "os-collect-config", "--config-file=/agent.conf", "cfn"], check=True)
            sys.exit()
        for deployment in json.loads(Path("/var/lib/os-collect-config/cfn.json").read_text())["deployments"]:
            inputs = {row["name"]: str(row["value"]) for row in deployment["inputs"]}
            done = subprocess.run(deployment["config"], shell=True, env=os.environ | inputs, capture_output=True, text=True)
            result = {"deploy_stdout": done.stdout, "deploy_stderr": done.stderr, "deploy_status_code": done.returncode}
            urlopen(Request(inputs["deploy_signal_id"], json.dumps(result).encode(), {"Content-Type": "application/json"}))
  configuration:
    type: OS::Heat::SoftwareConfig
    properties:
      group: script
      inputs: [{name: word}]
      config: |
        echo $word >>/configured
        echo $deploy_action $word on $(cat /var/lib/cloud/data/instance-id)
  deployment:
    type: OS::Heat::SoftwareDeployment
    properties:
      config: {get_resource: configuration}
      server: {get_resource: server}
      input_values: {word: {get_param: word}}
outputs:
  server: {value: {get_resource: server}}
  printed: {value: {get_attr: [deployment, deploy_stdout]}}
