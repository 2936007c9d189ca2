# Alert rules for a scrape job named "roost". Test them with: promtool test rules alerts.test.yml
groups:
  - name: roost
    rules:
      - alert: RoostManagerDown
        expr: up{job="roost",component="manager"} == 0 or absent(up{job="roost",component="manager"})
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The manager does not answer. Containers go on, but nothing is replaced.
      - alert: RoostServerDown
        expr: roost_server_up == 0 unless roost_server_draining == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Server {{ $labels.name }} sends no heartbeats.
      - alert: RoostServerProblem
        expr: roost_server_problems > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.name }} reports a problem.
      - alert: RoostServerDiskLow
        expr: roost_server_disk_free_bytes < 2 * 1024 ^ 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Server {{ $labels.name }} has less than 2 GiB of free disk.
      - alert: RoostJobDegraded
        expr: roost_job_instances_healthy + roost_job_instances_completed < roost_job_instances_wanted
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Job {{ $labels.name }} has fewer healthy instances than it asks for.
      - alert: RoostUpgradeRolledBack
        expr: roost_job_rollout{state="rolled-back"} == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The last upgrade of job {{ $labels.name }} was rolled back.
      - alert: RoostPlacementsWaiting
        expr: roost_placements_waiting > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Containers are waiting for a server.
      - alert: RoostContainerRestarting
        expr: sum by (cluster, name) (increase(roost_container_restarts_total[15m])) > 3
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Container {{ $labels.name }} keeps restarting.
      - alert: RoostContainerMemoryHigh
        expr: container_memory_working_set_bytes{job="roost"} / (container_spec_memory_limit_bytes > 0) > 0.9
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Container {{ $labels.name }} uses more than 90% of its memory limit.
      - alert: RoostCertificateExpiring
        expr: roost_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The certificate of {{ $labels.host }} expires within 14 days.
      - alert: RoostCertificateOrderFailing
        expr: roost_certificate_order_failing == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The CA issues no certificate for {{ $labels.host }}.
      - alert: RoostClusterCertificateExpiring
        expr: (roost_server_certificate_expiry_timestamp_seconds or roost_authority_expiry_timestamp_seconds) - time() < 60 * 86400
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: A certificate of the cluster on {{ $labels.instance }} expires within 60 days.
      - alert: RoostApiErrors
        expr: sum by (cluster) (rate(roost_api_requests_total{code="500"}[5m])) / sum by (cluster) (rate(roost_api_requests_total[5m])) > 0.05
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: More than 5% of API requests fail.
      - alert: RoostStoreFailing
        expr: increase(roost_store_commits_total{result="error"}[10m]) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The store cannot commit changes.
      - alert: RoostBackupFailing
        expr: roost_backup_failing == 1
        for: 30m
        labels: {severity: critical}
        annotations:
          summary: Backup {{ $labels.name }} or its proof fails.
      - alert: RoostBackupStale
        expr: time() - roost_backup_saved_timestamp_seconds > 2 * roost_backup_interval_seconds
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Backup {{ $labels.name }} has no recent restore point.
      - alert: RoostKeyringLocked
        expr: roost_keyring_locked == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The manager lacks the key of secrets.
      - alert: RoostWebhookFailing
        expr: roost_webhook_failing == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: Webhook {{ $labels.name }} accepts no events.
