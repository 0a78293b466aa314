# Prometheus alert rules for Kilonova. After a change, run: promtool test rules alerts-test.yml
# Each conductor of a cell reports the same hosts and workflows, so the rules take their maximum.
groups:
  - name: kilonova-processes
    rules:
      - alert: KilonovaProcessDown
        expr: up{job=~"kilonova.*"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not respond to scrapes."
      - alert: KilonovaProcessNotReady
        expr: kilonova_ready == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The {{ $labels.process }} at {{ $labels.instance }} is not ready. Its /readyz names the cause."
      - alert: KilonovaDependencyDown
        expr: min by (dependency) (kilonova_dependency_up) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "A process cannot reach its {{ $labels.dependency }}."
      - alert: KilonovaMixedReleases
        expr: count(count by (version) (kilonova_build_info)) > 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: Processes have run different releases for six hours. Finish the upgrade.
      - alert: KilonovaThreadsRestart
        expr: delta(kilonova_thread_restarts[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A background thread of {{ $labels.instance }} has failed. Please report the traceback in its log."
      - alert: KilonovaLogLinesDropped
        expr: delta(kilonova_log_lines_dropped[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its log. Its disk may be full."

  - name: kilonova-api
    rules:
      - alert: KilonovaRequestsFail
        expr: >
          sum by (service) (rate(kilonova_http_request_seconds_count{status="5xx"}[5m]))
          > 0.01 * sum by (service) (rate(kilonova_http_request_seconds_count[5m]))
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "More than 1 % of the requests to {{ $labels.service }} fail. See its log."

  - name: kilonova-hosts
    rules:
      - alert: KilonovaHostsDown
        expr: max by (cell) (kilonova_hosts{state="down", status="enabled"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Enabled hosts are down in {{ $labels.cell }}. `kilonova status` lists them."
      - alert: KilonovaHypervisorsHang
        expr: max by (cell) (sum by (cell, instance) (kilonova_host_faults)) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The hypervisor or the storage of hosts in {{ $labels.cell }} hangs or is full. `kilonova status` lists them."
      - alert: KilonovaServersCrashed
        expr: max by (cell) (kilonova_crashed_servers) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Servers in {{ $labels.cell }} are off because their guests have crashed. `kilonova status` lists them."
      - alert: KilonovaGuestsCrash
        expr: max by (cell) (kilonova_recently_crashed_servers) > 0
        labels: {severity: warning}
        annotations:
          summary: "Guests in {{ $labels.cell }} have crashed within the last hour. The conductor's log names them."
      - alert: KilonovaServicesDown
        expr: max by (cell, binary) (kilonova_services{state="down"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A {{ $labels.binary }} of {{ $labels.cell }} is down. Start it, or delete its service record."
      - alert: KilonovaHeartbeatsNotAcknowledged
        expr: kilonova_agent_heartbeat_age_seconds > 60
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The agent at {{ $labels.instance }} runs, but no conductor acknowledges its heartbeats."

  - name: kilonova-recovery-and-rebalancing
    rules:
      - alert: KilonovaRecoveryNeedsOperator
        expr: max by (status) (kilonova_ha_recoveries{status=~"responding|held|unfenced|incomplete"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The recovery of a host is {{ $labels.status }}. `kilonova ha status` names the reason."
      - alert: KilonovaServersWaitForRoom
        expr: max(kilonova_ha_waiting_servers) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Servers of a fenced host are down, because no host has room. `kilonova ha status HOST` lists them.
      - alert: KilonovaFencingPaused
        expr: max(kilonova_ha_paused) > 0
        for: 4h
        labels: {severity: warning}
        annotations:
          summary: Fencing has been paused for four hours, so no failed host is recovered. See `kilonova ha resume`.
      - alert: KilonovaFenceDeviceFails
        expr: sum(increase(kilonova_ha_fence_attempts_total{result="failed"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: A fence device has failed. `kilonova doctor` checks them all.
      - alert: KilonovaRebalancingUnfinished
        expr: max(kilonova_rebalance_unfinished) > 0
        for: 12h
        labels: {severity: warning}
        annotations:
          summary: Rebalancing has been running or paused for twelve hours. See `kilonova rebalance --help`.

  - name: kilonova-workflows
    rules:
      - alert: KilonovaWorkflowStuck
        expr: max by (cell, workflow) (kilonova_oldest_workflow_age_seconds{workflow!~"move_batch|live_migration"}) > 3600
        labels: {severity: warning}
        annotations:
          summary: "A workflow {{ $labels.workflow }} in {{ $labels.cell }} is an hour old. See `kilonova status`."
      - alert: KilonovaWorkflowsFailed
        expr: max by (cell) (kilonova_workflows{state="failed"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "Workflows in {{ $labels.cell }} have failed without a complete rollback. See the conductors' logs."
      - alert: KilonovaFindingsPending
        expr: max by (reconciler) (kilonova_reconciler_pending_findings) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Findings of {{ $labels.reconciler }} wait for an operator. See `kilonova reconcile --pending`."

  - name: kilonova-scheduling
    rules:
      - alert: KilonovaNoValidHost
        expr: >
          sum(rate(kilonova_scheduler_decisions_total{outcome="no_valid_host"}[15m]))
          > 0.2 * sum(rate(kilonova_scheduler_decisions_total[15m]))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: More than 20 % of the scheduling decisions find no host. See `kilonova explain` and `kilonova capacity`.
      - alert: KilonovaSchedulingFails
        expr: sum(increase(kilonova_scheduler_decisions_total{outcome="error"}[5m])) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Scheduling decisions end with errors. See the schedulers' logs.
      - alert: KilonovaSchedulingSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(kilonova_scheduler_decision_seconds_bucket[10m]))) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 1 % of the scheduling decisions take over 5 seconds.

  - name: kilonova-placement
    rules:
      - alert: PlacementSearchesSlow
        expr: histogram_quantile(0.99, sum by (le) (rate(kilonova_placement_candidate_search_seconds_bucket[10m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Candidate searches are slow. A limit or more specific traits make them faster.
      - alert: PlacementSearchesCut
        expr: sum(increase(kilonova_placement_candidate_searches_cut_total[10m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Candidate searches are truncated. The access log marks them with `cut: True`."
      - alert: PlacementSnapshotDrifts
        expr: increase(kilonova_placement_snapshot_drifts_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Another program has changed Placement's tables. The snapshot was rebuilt.
      - alert: PlacementSnapshotFails
        # The counter appears with its first failure, which `increase` does not see.
        expr: >
          increase(kilonova_placement_snapshot_failures_total[1h]) > 0
          or kilonova_placement_snapshot_failures_total > 0 unless kilonova_placement_snapshot_failures_total offset 1h
        labels: {severity: warning}
        annotations:
          summary: A bug made Placement rebuild its snapshot. No requests failed. Please report the traceback in the log.
