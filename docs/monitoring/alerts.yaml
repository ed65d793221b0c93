# Alert rules for Prometheus, on the metrics of stewardd. See docs/monitoring/README.md.
# EtcdBackupDaemonDown expects that the scrape job is called "stewardd".
# Alerts about an outage wait while steward_plan_running says that somebody has stopped etcd on purpose.
groups:
  - name: etcd-steward
    rules:
      - alert: EtcdBackupTooOld
        expr: min by (cluster) (steward_backup_age_seconds > on (cluster, instance) steward_backup_age_limit_seconds)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The newest backup of {{ $labels.cluster }} is {{ $value | humanizeDuration }} old"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackuptooold
      - alert: EtcdBackupMissing
        expr: max by (cluster) (steward_repository_backups) == 0 or max by (cluster) (steward_health_findings{kind="backup-none"}) > 0 or absent(steward_repository_backups)
        for: 15m
        labels: {severity: critical}
        annotations:
          summary: "No daemon reports a backup of {{ or $labels.cluster `etcd` }}"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupmissing
      - alert: EtcdBackupDamaged
        expr: min by (cluster) (steward_verified_ok) == 0
        labels: {severity: critical}
        annotations:
          summary: "A backup or the change log of {{ $labels.cluster }} is damaged: steward backup list"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupdamaged
      - alert: EtcdHistoryBreak
        expr: max by (cluster) (steward_health_findings{kind="history-break"}) > 0 unless on (cluster) steward_plan_running == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} does not continue the history in its backups: steward recover"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdhistorybreak
      # Damage has its own alert, and explains one failing job: the one that found it.
      - alert: EtcdBackupWarning
        expr: max by (cluster, kind) (steward_health_findings{severity="warning", kind=~"retention|retention-differs|cluster-renamed|signature|daemon-silent|verify-failed|record-gap|standby-stale|history-unchecked|key-untrusted|token-expires|plan-open|job-failing"}) > 0 unless on (cluster, kind) (steward_health_findings{kind="job-failing"} == 1 and on (cluster) steward_verified_ok == 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "The backups of {{ $labels.cluster }} need attention: {{ $labels.kind }}: steward health"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupwarning
      - alert: EtcdBackupUnverified
        expr: time() - max by (cluster) (steward_verified_timestamp_seconds) > 3 * 86400 or (max by (cluster) (steward_repository_backups offset 3d) > 0 unless max by (cluster) (steward_verified_timestamp_seconds)) and max by (cluster) (steward_repository_backups)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "No backup of {{ $labels.cluster }} was verified in three days"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupunverified
      - alert: EtcdDrillFailed
        expr: max by (cluster) (steward_drill_ok) == 0
        labels: {severity: critical}
        annotations:
          summary: "A rehearsed restore of {{ $labels.cluster }} has failed: steward health"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcddrillfailed
      - alert: EtcdStandbyDiverged
        expr: steward_standby_diverged == 1
        labels: {severity: critical}
        annotations:
          summary: "The backups of {{ $labels.cluster }} differ from a member's data: steward health on {{ $labels.instance }}"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdstandbydiverged
      - alert: EtcdDrillTooOld
        expr: time() - max by (cluster) (steward_drill_success_timestamp_seconds) > 90 * 86400
        labels: {severity: warning}
        annotations:
          summary: "The last successful drill of {{ $labels.cluster }} was {{ $value | humanizeDuration }} ago"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcddrilltooold
      - alert: EtcdBackupStoreDown
        expr: steward_store_up == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot reach the store of {{ $labels.cluster }}"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupstoredown
      - alert: EtcdBackupCopyBehind
        expr: max by (cluster, copy) (steward_copy_lag_seconds > steward_copy_lag_limit_seconds) or max by (cluster, copy) (steward_copy_up) == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Copy {{ $labels.copy }} of {{ $labels.cluster }} is behind or cannot be read"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupcopybehind
      - alert: EtcdChangesNotRecorded
        expr: min by (cluster) (steward_changes_age_seconds > on (cluster, instance) steward_changes_age_limit_seconds) unless on (cluster) steward_plan_running == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The last {{ $value | humanizeDuration }} of {{ $labels.cluster }} are in no backup"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdchangesnotrecorded
      - alert: EtcdChangesGap
        expr: time() - max by (cluster) (steward_changes_last_gap_timestamp_seconds) < 86400
        labels: {severity: warning}
        annotations:
          summary: "Some revisions of {{ $labels.cluster }} cannot be restored: steward backup list shows the gap"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdchangesgap
      - alert: EtcdChangesSpoolFills
        expr: steward_changes_spool_bytes > 0.5 * steward_changes_spool_limit_bytes
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot store the changes of {{ $labels.cluster }}: its spool fills"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdchangesspoolfills
      - alert: EtcdBackupJobFails
        expr: increase(steward_job_failures_total{reason!="found-wanting"}[1h]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.task }} of {{ $labels.cluster }} fails on {{ $labels.instance }}: {{ $labels.reason }}"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupjobfails
      - alert: EtcdCertificateRenewalFails
        expr: steward_renewal_ok == 0
        for: 3h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot renew its certificates: run steward tls renew there"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdcertificaterenewalfails
      - alert: EtcdBackupShrank
        expr: min by (cluster) (steward_backup_keys < 0.5 * max_over_time(steward_backup_keys[1d]))
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} lost half of its keys within a day"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupshrank
      - alert: EtcdQuorumLost
        expr: max by (cluster) (steward_health_quorum) == 0 unless on (cluster) steward_plan_running == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }} has no quorum: steward recover"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdquorumlost
      - alert: EtcdNoFurtherFailure
        expr: max by (cluster) (steward_health_failures_tolerated) <= 0 and max by (cluster) (steward_health_voters) > 1 unless on (cluster) steward_plan_running == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} does not tolerate another failure: steward recover"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdnofurtherfailure
      - alert: EtcdMemberDown
        expr: max by (cluster, member) (steward_member_up) == 0 unless on (cluster) steward_plan_running == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} is unreachable: steward recover"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdmemberdown
      - alert: EtcdCriticalFinding
        expr: max by (cluster, kind) (steward_health_findings{severity="critical", kind!~"divergence|quorum-lost|alarm-.*|cluster-changed|revision-went-back|certificate|history-break|backup-none|backup-old|verify-failed|drill-failed|standby-diverged"}) > 0 unless on (cluster, kind) (steward_health_findings{kind=~"no-answer|no-leader|read-fails|leader-differs|lag|split-brain|cluster-differs|auth-refused"} and on (cluster) steward_plan_running == 1)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.kind }}: steward health"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdcriticalfinding
      - alert: EtcdDataDiffers
        expr: max by (cluster) (steward_health_findings{kind="divergence"}) > 0 unless on (cluster) steward_plan_running == 1
        labels: {severity: critical}
        annotations:
          summary: "Members of {{ $labels.cluster }} hold different data: steward recover"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcddatadiffers
      - alert: EtcdDataNotCompared
        expr: time() - max by (cluster) (steward_health_data_compared_timestamp_seconds) > 3600 or (max by (cluster) (steward_health_voters) > 1 unless max by (cluster) (steward_health_data_compared_timestamp_seconds))
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The data of the members of {{ $labels.cluster }} were not compared in the last hour"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcddatanotcompared
      - alert: EtcdHistoryChanged
        expr: max by (cluster, kind) (steward_health_findings{kind=~"cluster-changed|revision-went-back"}) > 0 unless on (cluster) steward_plan_running == 1
        labels: {severity: critical}
        annotations:
          summary: "The history of {{ $labels.cluster }} has changed: {{ $labels.kind }}"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdhistorychanged
      - alert: EtcdAlarmRaised
        expr: max by (cluster, kind) (steward_health_findings{severity="critical", kind=~"alarm-.*"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.cluster }}: {{ $labels.kind }}: steward recover"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdalarmraised
      - alert: EtcdCertificateRenewalDue
        expr: min by (cluster, certificate) (steward_certificate_expires_timestamp_seconds) - time() < 30 * 86400
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.certificate }} of {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}: steward tls check"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdcertificateexpires
      - alert: EtcdCertificateExpires
        expr: min by (cluster, certificate) (steward_certificate_expires_timestamp_seconds) - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.certificate }} of {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}: steward tls check"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdcertificateexpires
      - alert: EtcdCertificateExpiresSoon
        expr: min by (cluster, certificate) (steward_certificate_expires_timestamp_seconds) - time() < 7 * 86400
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.certificate }} of {{ $labels.cluster }} expires in {{ $value | humanizeDuration }}: steward tls check"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdcertificateexpires
      - alert: EtcdLearnerStays
        expr: min by (cluster, member) (steward_member_learner_seconds) > 600
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} has been a learner for {{ $value | humanizeDuration }}: steward member promote, or remove"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdlearnerstays
      - alert: EtcdVersionsDiffer
        expr: min by (cluster) (steward_health_server_versions) > 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} has run {{ $value }} versions of etcd for a day: finish the upgrade"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdversionsdiffer
      - alert: EtcdApplyLag
        expr: min by (cluster, member) (steward_member_apply_lag_entries) > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.cluster }} has {{ $value }} entries left to apply"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdapplylag
      - alert: EtcdLeaderFlaps
        expr: max by (cluster) (increase(steward_health_leader_changes_total[15m])) >= 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.cluster }} changed its leader {{ $value }} times in 15 minutes"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdleaderflaps
      - alert: EtcdClockSkew
        expr: max by (cluster, member) (abs(steward_member_clock_skew_seconds)) > 3
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.member }} of {{ $labels.cluster }} is {{ $value }} s off"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdclockskew
      - alert: EtcdQuotaNear
        expr: max by (cluster, member) (steward_member_db_bytes{kind="file"} / on (cluster, member, instance) steward_member_quota_bytes) > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The database of {{ $labels.member }} of {{ $labels.cluster }} is at {{ $value | humanizePercentage }} of its quota: steward compact, steward defrag"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdquotanear
      - alert: EtcdMembersNotChecked
        expr: time() - max by (cluster) (steward_health_look_timestamp_seconds) > 600
        labels: {severity: warning}
        annotations:
          summary: "No daemon has checked the members of {{ $labels.cluster }} for ten minutes"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdmembersnotchecked
      - alert: EtcdBackupConfigBad
        expr: steward_config_reload_success == 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still uses an older config: stewardd check-config"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupconfigbad
      - alert: EtcdNotificationsFail
        expr: steward_notify_ok == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot use a {{ $labels.channel }} URL of {{ $labels.cluster }}"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdnotificationsfail
      - alert: EtcdBackupDaemonDown
        expr: up{job="stewardd"} == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "stewardd on {{ $labels.instance }} does not answer"
          runbook_url: file:///usr/local/share/doc/etcd-steward/monitoring/RUNBOOKS.md#etcdbackupdaemondown
