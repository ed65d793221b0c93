# Recording rules for Prometheus: one series per cluster, whichever masters report. The dashboard needs them,
# the alerts do not.
groups:
  - name: etcd-steward-recording
    rules:
      - record: cluster:steward_backup_age_seconds:min
        expr: min by (cluster) (steward_backup_age_seconds)
      # The period whose changes would be lost now. A change log without a snapshot protects nothing.
      - record: cluster:steward_unprotected_seconds:min
        expr: min by (cluster) (steward_changes_age_seconds < steward_backup_age_seconds or steward_backup_age_seconds)
      - record: cluster:steward_changes_lag_seconds:p99_rate5m
        expr: histogram_quantile(0.99, sum by (cluster, le) (rate(steward_changes_lag_seconds_bucket[5m])))
      - record: cluster_task:steward_job_failures:increase1h
        expr: sum by (cluster, task) (increase(steward_job_failures_total[1h]))
      - record: cluster_member:steward_quota_used:ratio
        expr: max by (cluster, member) (steward_member_db_bytes{kind="file"} / ignoring (kind) steward_member_quota_bytes)
