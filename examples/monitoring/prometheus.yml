# For a Prometheus on the controller. Enable the ports in the section [prometheus] of the files in examples/config.
# The alert rules and the dashboard expect job names that begin with "kilonova".
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: kilonova
    static_configs:
      - targets:
          - 127.0.0.1:9701 # api
          - 127.0.0.1:9702 # placement
          - 127.0.0.1:9703 # metadata
          - 127.0.0.1:9704 # consoleproxy
          - 127.0.0.1:9710 # conductor 1
          - 127.0.0.1:9711 # conductor 2
          - 127.0.0.1:9730 # scheduler 1
  # On each compute host, set [prometheus] listen to an address in the monitoring network.
  - job_name: kilonova-agents
    static_configs:
      - targets:
          - compute1:9700
