package daemon

import "etcd-steward/cmd/internal/health"

// ownRunbooks has the alert of each kind of finding that does not share one with all others of its severity.
var ownRunbooks = map[health.Kind]string{
	health.NoAnswer:        "EtcdQuorumLost",
	health.QuorumLost:      "EtcdQuorumLost",
	health.Divergence:      "EtcdDataDiffers",
	health.HistoryBreak:    "EtcdHistoryBreak",
	health.ClusterChanged:  "EtcdHistoryChanged",
	health.WentBack:        "EtcdHistoryChanged",
	health.AlarmCorrupt:    "EtcdAlarmRaised",
	health.AlarmNoSpace:    "EtcdAlarmRaised",
	health.HashUnknown:     "EtcdDataNotCompared",
	health.BackupMissing:   "EtcdBackupMissing",
	health.BackupStale:     "EtcdBackupTooOld",
	health.BackupDamaged:   "EtcdBackupDamaged",
	"alarm-other":          "EtcdAlarmRaised",
	"alarm-of-gone-member": "EtcdAlarmRaised",
	"fault-tolerance":      "EtcdNoFurtherFailure",
	"unreachable":          "EtcdMemberDown",
	"leader-flapping":      "EtcdLeaderFlaps",
	"lag":                  "EtcdApplyLag",
	"learner":              "EtcdLearnerStays",
	"quota":                "EtcdQuotaNear",
	"version-skew":         "EtcdVersionsDiffer",
	"clock":                "EtcdClockSkew",
	"certificate":          "EtcdCertificateExpires",
	"backup-store":         "EtcdBackupStoreDown",
	"record-lag":           "EtcdChangesNotRecorded",
	"record-gap":           "EtcdChangesGap",
	"copy-store":           "EtcdBackupCopyBehind",
	"copy-lag":             "EtcdBackupCopyBehind",
	"verify-old":           "EtcdBackupUnverified",
	"drill-failed":         "EtcdDrillFailed",
	"drill-old":            "EtcdDrillTooOld",
	"standby-diverged":     "EtcdStandbyDiverged",
	"job-failing":          "EtcdBackupJobFails",
}

// runbookOf returns the alert whose runbook applies to a finding; "" if there is none.
func runbookOf(f health.Finding) string {
	switch alert, isOwn := ownRunbooks[f.Kind]; {
	case f.Severity == health.Info:
		return ""
	case isOwn:
		return alert
	case f.Severity == health.Critical:
		return "EtcdCriticalFinding"
	case health.HasTrait(f.Kind, health.TraitWarningAlerts):
		return "EtcdBackupWarning"
	}
	return ""
}
