# Each alert is silent at first, and then fires for the bad series only.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="roost",component="manager"}', values: '1+0x5 0+0x60'}
    alert_rule_test:
      - {alertname: RoostManagerDown, eval_time: 1m}
      - alertname: RoostManagerDown
        eval_time: 45m
        exp_alerts:
          - exp_labels: {job: roost, component: manager, severity: critical}
            exp_annotations:
              summary: The manager does not answer. Containers go on, but nothing is replaced.
  - interval: 1m
    input_series:
      - {series: 'roost_server_up{name="bad"}', values: '0+0x60'}
      - {series: 'roost_server_up{name="good"}', values: '0+0x60'}
      - {series: 'roost_server_draining{name="bad"}', values: '0+0x60'}
      - {series: 'roost_server_draining{name="good"}', values: '1+0x60'}
    alert_rule_test:
      - {alertname: RoostServerDown, eval_time: 1m}
      - alertname: RoostServerDown
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, severity: critical}
            exp_annotations:
              summary: Server bad sends no heartbeats.
  - interval: 1m
    input_series:
      - {series: 'roost_server_problems{name="bad"}', values: '1+0x60'}
      - {series: 'roost_server_problems{name="good"}', values: '0+0x60'}
    alert_rule_test:
      - {alertname: RoostServerProblem, eval_time: 1m}
      - alertname: RoostServerProblem
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, severity: warning}
            exp_annotations:
              summary: Server bad reports a problem.
  - interval: 1m
    input_series:
      - {series: 'roost_server_disk_free_bytes{name="bad"}', values: '1e9+0x60'}
      - {series: 'roost_server_disk_free_bytes{name="good"}', values: '3e9+0x60'}
    alert_rule_test:
      - {alertname: RoostServerDiskLow, eval_time: 1m}
      - alertname: RoostServerDiskLow
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, severity: warning}
            exp_annotations:
              summary: Server bad has less than 2 GiB of free disk.
  - interval: 1m
    input_series:
      - {series: 'roost_job_instances_healthy{name="bad"}', values: '2+0x60'}
      - {series: 'roost_job_instances_healthy{name="good"}', values: '0+0x60'}
      - {series: 'roost_job_instances_completed{name="bad"}', values: '0+0x60'}
      - {series: 'roost_job_instances_completed{name="good"}', values: '3+0x60'}
      - {series: 'roost_job_instances_wanted{name="bad"}', values: '3+0x60'}
      - {series: 'roost_job_instances_wanted{name="good"}', values: '3+0x60'}
    alert_rule_test:
      - {alertname: RoostJobDegraded, eval_time: 1m}
      - alertname: RoostJobDegraded
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, severity: warning}
            exp_annotations:
              summary: Job bad has fewer healthy instances than it asks for.
  - interval: 1m
    input_series:
      - {series: 'roost_job_rollout{name="bad",state="rolled-back"}', values: '1+0x60'}
      - {series: 'roost_job_rollout{name="good",state="done"}', values: '1+0x60'}
    alert_rule_test:
      - {alertname: RoostUpgradeRolledBack, eval_time: 1m}
      - alertname: RoostUpgradeRolledBack
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, state: rolled-back, severity: warning}
            exp_annotations:
              summary: The last upgrade of job bad was rolled back.
  - interval: 1m
    input_series:
      - {series: 'roost_placements_waiting', values: '1+0x60'}
    alert_rule_test:
      - {alertname: RoostPlacementsWaiting, eval_time: 1m}
      - alertname: RoostPlacementsWaiting
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Containers are waiting for a server.
  - interval: 1m
    input_series:
      - {series: 'roost_container_restarts_total{name="bad"}', values: '0+1x60'}
      - {series: 'roost_container_restarts_total{name="good"}', values: '9+0x60'}
    alert_rule_test:
      - {alertname: RoostContainerRestarting, eval_time: 1m}
      - alertname: RoostContainerRestarting
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, severity: warning}
            exp_annotations:
              summary: Container bad keeps restarting.
  - interval: 1m
    input_series:
      - {series: 'container_memory_working_set_bytes{job="roost",name="bad"}', values: '95+0x60'}
      - {series: 'container_memory_working_set_bytes{job="roost",name="good"}', values: '95+0x60'}
      - {series: 'container_spec_memory_limit_bytes{job="roost",name="bad"}', values: '100+0x60'}
      - {series: 'container_spec_memory_limit_bytes{job="roost",name="good"}', values: '0+0x60'}
    alert_rule_test:
      - {alertname: RoostContainerMemoryHigh, eval_time: 1m}
      - alertname: RoostContainerMemoryHigh
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, job: roost, severity: warning}
            exp_annotations:
              summary: Container bad uses more than 90% of its memory limit.
  - interval: 1m
    input_series:
      - {series: 'roost_certificate_expiry_timestamp_seconds{host="bad"}', values: '1e6+0x60'}
      - {series: 'roost_certificate_expiry_timestamp_seconds{host="good"}', values: '2e6+0x60'}
    alert_rule_test:
      - {alertname: RoostCertificateExpiring, eval_time: 1m}
      - alertname: RoostCertificateExpiring
        eval_time: 45m
        exp_alerts:
          - exp_labels: {host: bad, severity: warning}
            exp_annotations:
              summary: The certificate of bad expires within 14 days.
  - interval: 1m
    input_series:
      - {series: 'roost_certificate_order_failing{host="bad"}', values: '1+0x60'}
      - {series: 'roost_certificate_order_failing{host="good"}', values: '0+0x60'}
    alert_rule_test:
      - {alertname: RoostCertificateOrderFailing, eval_time: 1m}
      - alertname: RoostCertificateOrderFailing
        eval_time: 45m
        exp_alerts:
          - exp_labels: {host: bad, severity: warning}
            exp_annotations:
              summary: The CA issues no certificate for bad.
  - interval: 1m
    input_series:
      - {series: 'roost_server_certificate_expiry_timestamp_seconds{instance="bad"}', values: '5e6+0x60'}
      - {series: 'roost_server_certificate_expiry_timestamp_seconds{instance="good"}', values: '6e6+0x60'}
    alert_rule_test:
      - {alertname: RoostClusterCertificateExpiring, eval_time: 1m}
      - alertname: RoostClusterCertificateExpiring
        eval_time: 45m
        exp_alerts:
          - exp_labels: {instance: bad, severity: critical}
            exp_annotations:
              summary: A certificate of the cluster on bad expires within 60 days.
  - interval: 1m
    input_series:
      - {series: 'roost_api_requests_total{code="500",cluster="bad"}', values: '0+10x60'}
      - {series: 'roost_api_requests_total{code="500",cluster="good"}', values: '0+1x60'}
      - {series: 'roost_api_requests_total{code="200",cluster="bad"}', values: '0+90x60'}
      - {series: 'roost_api_requests_total{code="200",cluster="good"}', values: '0+99x60'}
    alert_rule_test:
      - {alertname: RoostApiErrors, eval_time: 1m}
      - alertname: RoostApiErrors
        eval_time: 45m
        exp_alerts:
          - exp_labels: {cluster: bad, severity: warning}
            exp_annotations:
              summary: More than 5% of API requests fail.
  - interval: 1m
    input_series:
      - {series: 'roost_store_commits_total{result="error"}', values: '0+1x60'}
      - {series: 'roost_store_commits_total{result="conflict"}', values: '0+1x60'}
    alert_rule_test:
      - {alertname: RoostStoreFailing, eval_time: 1m}
      - alertname: RoostStoreFailing
        eval_time: 45m
        exp_alerts:
          - exp_labels: {result: error, severity: critical}
            exp_annotations:
              summary: The store cannot commit changes.
  - interval: 1m
    input_series:
      - {series: 'roost_keyring_locked', values: '1+0x60'}
    alert_rule_test:
      - {alertname: RoostKeyringLocked, eval_time: 1m}
      - alertname: RoostKeyringLocked
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: The manager lacks the key of secrets.
  - interval: 1m
    input_series:
      - {series: 'roost_backup_failing{name="bad"}', values: '1+0x60'}
      - {series: 'roost_backup_failing{name="good"}', values: '0+0x60'}
      - {series: 'roost_backup_saved_timestamp_seconds{name="bad"}', values: '0+0x60'}
      - {series: 'roost_backup_saved_timestamp_seconds{name="good"}', values: '0+60x60'}
      - {series: 'roost_backup_interval_seconds{name="bad"}', values: '60+0x60'}
      - {series: 'roost_backup_interval_seconds{name="good"}', values: '60+0x60'}
    alert_rule_test:
      - alertname: RoostBackupFailing
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, severity: critical}
            exp_annotations:
              summary: Backup bad or its proof fails.
      - alertname: RoostBackupStale
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, severity: warning}
            exp_annotations:
              summary: Backup bad has no recent restore point.
  - interval: 1m
    input_series:
      - {series: 'roost_webhook_failing{name="bad"}', values: '1+0x60'}
      - {series: 'roost_webhook_failing{name="good"}', values: '0+0x60'}
    alert_rule_test:
      - {alertname: RoostWebhookFailing, eval_time: 1m}
      - alertname: RoostWebhookFailing
        eval_time: 45m
        exp_alerts:
          - exp_labels: {name: bad, severity: warning}
            exp_annotations:
              summary: Webhook bad accepts no events.
