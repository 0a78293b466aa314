# Unit tests of alerts.yml: promtool test rules alerts-test.yml
# Each case has a time at which the alert is silent, and one at which it fires. Series have a value per minute.
rule_files: [alerts.yml]

tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="kilonova-agents", instance="a"}', values: 1 0x9}
      - {series: 'up{job="kilonova", instance="restarted"}', values: 1 1 0 1x9}
      - {series: 'up{job="other", instance="b"}', values: 0x9}
    alert_rule_test:
      - {alertname: KilonovaProcessDown, eval_time: 2m}
      - alertname: KilonovaProcessDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, job: kilonova-agents, instance: a}
            exp_annotations: {summary: "a does not respond to scrapes."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_ready{process="api", instance="a"}', values: 1 0x9}
      - {series: 'kilonova_ready{process="api", instance="b"}', values: 1x9}
    alert_rule_test:
      - {alertname: KilonovaProcessNotReady, eval_time: 2m}
      - alertname: KilonovaProcessNotReady
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, process: api, instance: a}
            exp_annotations: {summary: "The api at a is not ready. Its /readyz names the cause."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_dependency_up{dependency="database cell2", instance="a"}', values: 1 0x9}
      - {series: 'kilonova_dependency_up{dependency="database cell2", instance="b"}', values: 1x9}
      - {series: 'kilonova_dependency_up{dependency="broker", instance="a"}', values: 1x9}
    alert_rule_test:
      - {alertname: KilonovaDependencyDown, eval_time: 2m}
      - alertname: KilonovaDependencyDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, dependency: database cell2}
            exp_annotations: {summary: "A process cannot reach its database cell2."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_build_info{version="1.0", instance="a"}', values: 1x500}
      - {series: 'kilonova_build_info{version="1.0", instance="b"}', values: 1x500}
      - {series: 'kilonova_build_info{version="1.1", instance="c"}', values: _x60 1x440}
    alert_rule_test:
      - {alertname: KilonovaMixedReleases, eval_time: 400m}
      - alertname: KilonovaMixedReleases
        eval_time: 425m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Processes have run different releases for six hours. Finish the upgrade."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_thread_restarts{instance="a"}', values: 3x20 4x9}
    alert_rule_test:
      - {alertname: KilonovaThreadsRestart, eval_time: 19m}
      - alertname: KilonovaThreadsRestart
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "A background thread of a has failed. Please report the traceback in its log."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_log_lines_dropped{instance="a"}', values: 3x20 90x9}
    alert_rule_test:
      - {alertname: KilonovaLogLinesDropped, eval_time: 19m}
      - alertname: KilonovaLogLinesDropped
        eval_time: 22m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations: {summary: "a cannot write its log. Its disk may be full."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_http_request_seconds_count{service="compute", status="2xx"}', values: 0+100x20}
      - {series: 'kilonova_http_request_seconds_count{service="compute", status="5xx"}', values: 0+2x20}
      - {series: 'kilonova_http_request_seconds_count{service="placement", status="2xx"}', values: 0+1000x20}
      - {series: 'kilonova_http_request_seconds_count{service="placement", status="5xx"}', values: 0+2x20}
    alert_rule_test:
      - {alertname: KilonovaRequestsFail, eval_time: 4m}
      - alertname: KilonovaRequestsFail
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, service: compute}
            exp_annotations: {summary: "More than 1 % of the requests to compute fail. See its log."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_hosts{cell="cell1", state="down", status="enabled", instance="a"}', values: 0 0 2x9}
      - {series: 'kilonova_hosts{cell="cell1", state="down", status="enabled", instance="b"}', values: 0 0 2x9}
      - {series: 'kilonova_hosts{cell="cell2", state="down", status="disabled", instance="c"}', values: 1x9}
    alert_rule_test:
      - {alertname: KilonovaHostsDown, eval_time: 2m}
      - alertname: KilonovaHostsDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, cell: cell1}
            exp_annotations: {summary: "Enabled hosts are down in cell1. `kilonova status` lists them."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_host_faults{cell="cell1", fault="blocked", instance="a"}', values: 0 1 1 0x9}
      - {series: 'kilonova_host_faults{cell="cell1", fault="storage", instance="a"}', values: 0 0 0 1x9}
      - {series: 'kilonova_host_faults{cell="cell1", fault="storage", instance="b"}', values: 0 0 0 1x9}
      - {series: 'kilonova_host_faults{cell="slow-start", fault="blocked", instance="c"}', values: 0 1x3 0x9}
    alert_rule_test:
      - {alertname: KilonovaHypervisorsHang, eval_time: 5m}
      - alertname: KilonovaHypervisorsHang
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: critical, cell: cell1}
            exp_annotations: {summary: "The hypervisor or the storage of hosts in cell1 hangs or is full. `kilonova status` lists them."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_crashed_servers{cell="cell1", instance="a"}', values: 0 1x9}
      - {series: 'kilonova_crashed_servers{cell="restarted", instance="b"}', values: 0 1 0x9}
      - {series: 'kilonova_recently_crashed_servers{cell="restarted", instance="b"}', values: 0 1x9}
    alert_rule_test:
      - {alertname: KilonovaServersCrashed, eval_time: 2m}
      - alertname: KilonovaServersCrashed
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, cell: cell1}
            exp_annotations: {summary: "Servers in cell1 are off because their guests have crashed. `kilonova status` lists them."}
      - {alertname: KilonovaGuestsCrash, eval_time: 0m}
      - alertname: KilonovaGuestsCrash
        eval_time: 1m
        exp_alerts:
          - exp_labels: {severity: warning, cell: restarted}
            exp_annotations: {summary: "Guests in restarted have crashed within the last hour. The conductor's log names them."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_services{cell="cell1", binary="nova-scheduler", state="down"}', values: 0 1x9}
      - {series: 'kilonova_services{cell="cell1", binary="nova-conductor", state="up"}', values: 2x9}
    alert_rule_test:
      - {alertname: KilonovaServicesDown, eval_time: 5m}
      - alertname: KilonovaServicesDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, cell: cell1, binary: nova-scheduler}
            exp_annotations: {summary: "A nova-scheduler of cell1 is down. Start it, or delete its service record."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_agent_heartbeat_age_seconds{instance="a"}', values: 5+60x9}
      - {series: 'kilonova_agent_heartbeat_age_seconds{instance="b"}', values: 9x9}
    alert_rule_test:
      - {alertname: KilonovaHeartbeatsNotAcknowledged, eval_time: 1m}
      - alertname: KilonovaHeartbeatsNotAcknowledged
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations: {summary: "The agent at a runs, but no conductor acknowledges its heartbeats."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_oldest_workflow_age_seconds{cell="cell1", workflow="build"}', values: 0+60x70}
      - {series: 'kilonova_oldest_workflow_age_seconds{cell="cell1", workflow="move_batch"}', values: 9000x70}
    alert_rule_test:
      - {alertname: KilonovaWorkflowStuck, eval_time: 60m}
      - alertname: KilonovaWorkflowStuck
        eval_time: 61m
        exp_alerts:
          - exp_labels: {severity: warning, cell: cell1, workflow: build}
            exp_annotations: {summary: "A workflow build in cell1 is an hour old. See `kilonova status`."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_workflows{cell="cell1", state="failed"}', values: 0 0 1}
      - {series: 'kilonova_workflows{cell="cell1", state="undone"}', values: 4x2}
    alert_rule_test:
      - {alertname: KilonovaWorkflowsFailed, eval_time: 1m}
      - alertname: KilonovaWorkflowsFailed
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: warning, cell: cell1}
            exp_annotations: {summary: "Workflows in cell1 have failed without a complete rollback. See the conductors' logs."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_reconciler_pending_findings{reconciler="ports"}', values: 0 1x20}
      - {series: 'kilonova_reconciler_pending_findings{reconciler="guests"}', values: 0x20}
    alert_rule_test:
      - {alertname: KilonovaFindingsPending, eval_time: 15m}
      - alertname: KilonovaFindingsPending
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, reconciler: ports}
            exp_annotations: {summary: "Findings of ports wait for an operator. See `kilonova reconcile --pending`."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_scheduler_decisions_total{outcome="placed"}', values: 0+9x70}
      - {series: 'kilonova_scheduler_decisions_total{outcome="no_valid_host"}', values: 0+1x30 39+9x39}
    alert_rule_test:
      - {alertname: KilonovaNoValidHost, eval_time: 30m}
      - alertname: KilonovaNoValidHost
        eval_time: 60m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "More than 20 % of the scheduling decisions find no host. See `kilonova explain` and `kilonova capacity`."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_scheduler_decisions_total{outcome="placed"}', values: 0+9x30}
      - {series: 'kilonova_scheduler_decisions_total{outcome="error"}', values: 0x10 1+1x19}
    alert_rule_test:
      - {alertname: KilonovaSchedulingFails, eval_time: 12m}
      - alertname: KilonovaSchedulingFails
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "Scheduling decisions end with errors. See the schedulers' logs."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_scheduler_decision_seconds_bucket{le="5.0"}', values: 0+10x20 209+9x29}
      - {series: 'kilonova_scheduler_decision_seconds_bucket{le="10.0"}', values: 0+10x50}
      - {series: 'kilonova_scheduler_decision_seconds_bucket{le="+Inf"}', values: 0+10x50}
    alert_rule_test:
      - {alertname: KilonovaSchedulingSlow, eval_time: 20m}
      - alertname: KilonovaSchedulingSlow
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "More than 1 % of the scheduling decisions take over 5 seconds."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_placement_candidate_search_seconds_bucket{le="0.5"}', values: 0+10x20 209+9x29}
      - {series: 'kilonova_placement_candidate_search_seconds_bucket{le="1.0"}', values: 0+10x50}
      - {series: 'kilonova_placement_candidate_search_seconds_bucket{le="+Inf"}', values: 0+10x50}
    alert_rule_test:
      - {alertname: PlacementSearchesSlow, eval_time: 20m}
      - alertname: PlacementSearchesSlow
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Candidate searches are slow. A limit or more specific traits make them faster."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_placement_candidate_searches_cut_total', values: 0x20 1+1x29}
    alert_rule_test:
      - {alertname: PlacementSearchesCut, eval_time: 20m}
      - alertname: PlacementSearchesCut
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Candidate searches are truncated. The access log marks them with `cut: True`."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_placement_snapshot_drifts_total', values: 0x5 1x5}
    alert_rule_test:
      - {alertname: PlacementSnapshotDrifts, eval_time: 5m}
      - alertname: PlacementSnapshotDrifts
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Another program has changed Placement's tables. The snapshot was rebuilt."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_placement_snapshot_failures_total{at="update"}', values: _x5 1x90}
    alert_rule_test:
      - {alertname: PlacementSnapshotFails, eval_time: 90m}
      - alertname: PlacementSnapshotFails
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning, at: update}
            exp_annotations: {summary: "A bug made Placement rebuild its snapshot. No requests failed. Please report the traceback in the log."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_ha_recoveries{status="unfenced"}', values: 0 1x9}
      - {series: 'kilonova_ha_recoveries{status="done"}', values: 1x9}
    alert_rule_test:
      - {alertname: KilonovaRecoveryNeedsOperator, eval_time: 1m}
      - alertname: KilonovaRecoveryNeedsOperator
        eval_time: 2m
        exp_alerts:
          - exp_labels: {severity: critical, status: unfenced}
            exp_annotations: {summary: "The recovery of a host is unfenced. `kilonova ha status` names the reason."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_ha_waiting_servers', values: 0 3 2 2 0}
    alert_rule_test:
      - {alertname: KilonovaServersWaitForRoom, eval_time: 4m}
      - alertname: KilonovaServersWaitForRoom
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: {summary: "Servers of a fenced host are down, because no host has room. `kilonova ha status HOST` lists them."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_ha_paused', values: 1x250}
    alert_rule_test:
      - {alertname: KilonovaFencingPaused, eval_time: 239m}
      - alertname: KilonovaFencingPaused
        eval_time: 241m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Fencing has been paused for four hours, so no failed host is recovered. See `kilonova ha resume`."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_ha_fence_attempts_total{result="failed"}', values: 0x5 1x5}
      - {series: 'kilonova_ha_fence_attempts_total{result="off"}', values: 0 1x9}
    alert_rule_test:
      - {alertname: KilonovaFenceDeviceFails, eval_time: 5m}
      - alertname: KilonovaFenceDeviceFails
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "A fence device has failed. `kilonova doctor` checks them all."}
  - interval: 1m
    input_series:
      - {series: 'kilonova_rebalance_unfinished', values: 1x730}
    alert_rule_test:
      - {alertname: KilonovaRebalancingUnfinished, eval_time: 719m}
      - alertname: KilonovaRebalancingUnfinished
        eval_time: 721m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations: {summary: "Rebalancing has been running or paused for twelve hours. See `kilonova rebalance --help`."}
