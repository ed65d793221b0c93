package monitoring

// alertCase has the series with which an alert fires, and similar ones with which it stays silent. A series
// is a metric without its prefix, further labels, and values in promtool's notation. A single value is
// constant. All series are of cluster main on instance a, unless they name another instance.
type alertCase struct {
	alert, at     string // time starts at 0
	fires, silent string // series, separated by ";"
}

// heldByPlan is an alert that waits while any master knows of a plan that makes progress.
func heldByPlan(alert, at, series string) alertCase {
	return alertCase{alert, at, series + "; plan_running 0", series + `; plan_running{instance="b"} 1`}
}

var alertCases = []alertCase{
	heldByPlan("EtcdHistoryBreak", "0m", `health_findings{kind="history-break"} 1`),
	heldByPlan("EtcdChangesNotRecorded", "1m", `changes_age_seconds 200; changes_age_limit_seconds 180`),
	heldByPlan("EtcdQuorumLost", "1m", `health_quorum 0`),
	heldByPlan("EtcdNoFurtherFailure", "10m", `health_failures_tolerated 0; health_voters 3`),
	heldByPlan("EtcdMemberDown", "10m", `member_up{member="m1"} 0`),
	heldByPlan("EtcdDataDiffers", "0m", `health_findings{kind="divergence"} 1`),
	heldByPlan("EtcdHistoryChanged", "0m", `health_findings{kind="cluster-changed"} 1`),
	heldByPlan("EtcdCriticalFinding", "5m", `health_findings{kind="no-answer",severity="critical"} 1`),
	{
		"EtcdCriticalFinding", "5m", `plan_running 1; health_findings{kind="backup-lost",severity="critical"} 1`,
		"plan_running 1",
	},
	{
		"EtcdBackupTooOld", "5m", "backup_age_seconds 101; backup_age_limit_seconds 100",
		"backup_age_seconds 99; backup_age_limit_seconds 100",
	},
	{"EtcdBackupMissing", "15m", "repository_backups 0", "repository_backups 0+1x15"},
	{"EtcdBackupMissing", "15m", "store_up 0", "repository_backups 1"},
	{"EtcdBackupMissing", "15m", `repository_backups 1; health_findings{kind="backup-none"} 1`, "repository_backups 1"},
	{"EtcdHistoryBreak", "0m", `health_findings{kind="history-break"} 1`, `health_findings{kind="lag"} 1`},
	{
		"EtcdBackupWarning", "15m", `health_findings{kind="retention",severity="warning"} 1`,
		`health_findings{kind="signature",severity="info"} 1`,
	},
	{
		"EtcdBackupWarning", "15m", `health_findings{kind="job-failing",severity="warning"} 1`,
		`health_findings{kind="job-failing",severity="warning"} 0`,
	},
	{
		"EtcdBackupWarning", "15m", `verified_ok 0; health_findings{kind="job-failing",severity="warning"} 2`,
		`verified_ok 0; health_findings{kind="job-failing",severity="warning"} 1`,
	},
	{"EtcdBackupDamaged", "0m", `verified_ok 0; verified_ok{instance="b"} 1`, "verified_ok 1"},
	{"EtcdBackupDamaged", "0m", "verified_ok 0", "verified_ok 1"},
	{
		"EtcdBackupUnverified", "1h", "verified_timestamp_seconds -260000",
		"verified_timestamp_seconds -250000",
	},
	{"EtcdBackupUnverified", "73h", "repository_backups 1", "repository_backups 0+1x73"},
	{"EtcdDrillFailed", "0m", "drill_ok 0", "drill_ok 1"},
	{"EtcdStandbyDiverged", "0m", "standby_diverged 1", "standby_diverged 0"},
	{
		"EtcdDrillTooOld", "0m", "drill_success_timestamp_seconds -7800000",
		"drill_success_timestamp_seconds -7700000",
	},
	{"EtcdBackupCopyBehind", "15m", `copy_up{copy="a"} 0`, `copy_up{copy="a"} 1 0x14`},
	{
		"EtcdBackupCopyBehind", "15m",
		`copy_lag_seconds{copy="a"} 7300; copy_lag_limit_seconds{copy="a"} 7200`,
		`copy_lag_seconds{copy="a"} 7100; copy_lag_limit_seconds{copy="a"} 7200`,
	},
	{"EtcdBackupStoreDown", "15m", "store_up 0", "store_up 1 0x14"},
	{
		"EtcdChangesNotRecorded", "1m", "changes_age_seconds 200; changes_age_limit_seconds 180",
		"changes_age_seconds 70; changes_age_limit_seconds 180",
	},
	{
		"EtcdChangesGap", "0m", "changes_last_gap_timestamp_seconds -86000",
		"changes_last_gap_timestamp_seconds -87000",
	},
	{
		"EtcdChangesSpoolFills", "0m", "changes_spool_bytes 51; changes_spool_limit_bytes 100",
		"changes_spool_bytes 49; changes_spool_limit_bytes 100",
	},
	{
		"EtcdBackupJobFails", "5m", `job_failures_total{task="snapshot",reason="etcd"} 1+1x5`,
		`job_failures_total{task="snapshot",reason="etcd"} 9; job_failures_total{reason="found-wanting"} 1+1x5`,
	},
	{"EtcdCertificateRenewalFails", "3h", "renewal_ok 0", "renewal_ok 1 0 0 0"},
	{"EtcdBackupShrank", "1m", `backup_keys 100 49; backup_keys{instance="b"} 100 49`, "backup_keys 100 51"},
	{"EtcdQuorumLost", "1m", "health_quorum 0", `health_quorum 0; health_quorum{instance="b"} 1`},
	{
		"EtcdNoFurtherFailure", "10m", "health_failures_tolerated 0; health_voters 3",
		"health_failures_tolerated 0; health_voters 1",
	},
	{
		"EtcdMemberDown", "10m", `member_up{member="m1"} 0; member_up{member="m1",instance="b"} 0`,
		`member_up{member="m1"} 0; member_up{member="m1",instance="b"} 1`,
	},
	{
		"EtcdCriticalFinding", "5m", `health_findings{kind="lag",severity="critical"} 1`,
		`health_findings{kind="lag",severity="warning"} 1; health_findings{kind="divergence",severity="critical"} 1`,
	},
	{"EtcdDataDiffers", "0m", `health_findings{kind="divergence"} 1`, `health_findings{kind="divergence"} 0`},
	{
		"EtcdDataNotCompared", "10m", "health_data_compared_timestamp_seconds -3700",
		"health_data_compared_timestamp_seconds 0; health_voters 3",
	},
	{"EtcdDataNotCompared", "10m", "health_voters 3", "health_voters 1"},
	{
		"EtcdHistoryChanged", "0m", `health_findings{kind="revision-went-back"} 1`,
		`health_findings{kind="revision-went-back"} 0`,
	},
	{
		"EtcdAlarmRaised", "0m", `health_findings{kind="alarm-nospace",severity="critical"} 1`,
		`health_findings{kind="alarm-of-gone-member",severity="warning"} 1`,
	},
	{"EtcdCertificateRenewalDue", "0m", expires + "2500000", expires + "2600000"},
	{"EtcdCertificateExpires", "0m", expires + "1200000", expires + "1300000"},
	{"EtcdCertificateExpiresSoon", "0m", expires + "600000", expires + "700000"},
	{
		"EtcdLearnerStays", "0m", `member_learner_seconds{member="m4"} 601`,
		`member_learner_seconds{member="m4"} 599`,
	},
	{"EtcdVersionsDiffer", "24h", "health_server_versions 2", "health_server_versions 1 2x23"},
	{
		"EtcdApplyLag", "5m", `member_apply_lag_entries{member="m1"} 1001`,
		`member_apply_lag_entries{member="m1"} 0 1001x4`,
	},
	{"EtcdLeaderFlaps", "4m", "health_leader_changes_total 0+1x4", "health_leader_changes_total 7 7 8 8 8"},
	{
		"EtcdClockSkew", "10m", `member_clock_skew_seconds{member="m1"} -4`,
		`member_clock_skew_seconds{member="m1"} 2`,
	},
	{
		"EtcdQuotaNear", "10m", `member_db_bytes{member="m1",kind="file"} 81; member_quota_bytes{member="m1"} 100`,
		`member_db_bytes{member="m1",kind="file"} 79; member_quota_bytes{member="m1"} 100`,
	},
	{
		"EtcdMembersNotChecked", "0m", "health_look_timestamp_seconds -601",
		`health_look_timestamp_seconds -601; health_look_timestamp_seconds{instance="b"} -30`,
	},
	{"EtcdBackupConfigBad", "0m", "config_reload_success 0", "config_reload_success 1"},
	{"EtcdNotificationsFail", "15m", `notify_ok{channel="ping"} 0`, `notify_ok{channel="ping"} 1 0x14`},
	{"EtcdBackupDaemonDown", "15m", `up{job="stewardd"} 0`, `up{job="stewardd"} 1; up{job="node"} 0`},
}

const expires = `certificate_expires_timestamp_seconds{certificate="m1"} `

// recordCases have the value of a recording rule after five minutes.
var recordCases = []struct {
	record, series string
	want           float64
}{
	{"cluster:steward_backup_age_seconds:min", `backup_age_seconds 90; backup_age_seconds{instance="b"} 30`, 30},
	{"cluster:steward_unprotected_seconds:min", "backup_age_seconds 900; changes_age_seconds 10", 10},
	{"cluster:steward_unprotected_seconds:min", "backup_age_seconds 900; changes_age_seconds 2000", 900},
	{"cluster:steward_unprotected_seconds:min", "backup_age_seconds 900", 900},
	{
		"cluster:steward_changes_lag_seconds:p99_rate5m",
		`changes_lag_seconds_bucket{le="10"} 0+1x5; changes_lag_seconds_bucket{le="+Inf"} 0+1x5`, 9.9,
	},
	{
		"cluster_task:steward_job_failures:increase1h",
		`job_failures_total{reason="etcd"} 0 0 1 1 1 1; job_failures_total{reason="other"} 0 0 0 2 2 2`, 3,
	},
	{
		"cluster_member:steward_quota_used:ratio",
		`member_db_bytes{kind="file"} 50; member_db_bytes{kind="in_use"} 10; member_quota_bytes 100`, 0.5,
	},
}

// tileCases are by the titles of the tiles whose values alone do not say whether an alert fires.
var tileCases = map[string]struct{ fires, silent string }{
	"Changes at risk": {
		"backup_age_seconds 999; changes_age_seconds 200; changes_age_limit_seconds 180",
		"backup_age_seconds 999; changes_age_seconds 70; changes_age_limit_seconds 180",
	},
	"Newest backup": {
		"backup_age_seconds 101; backup_age_limit_seconds 100", "backup_age_seconds 99; backup_age_limit_seconds 100",
	},
	"Last drill": {"drill_success_timestamp_seconds -7800000", "drill_success_timestamp_seconds -7700000"},
	"Failures tolerated": {
		"health_failures_tolerated 0; health_voters 3", "health_failures_tolerated 0; health_voters 1",
	},
}
