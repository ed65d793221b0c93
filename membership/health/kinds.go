package health

import "slices"

// Kind is a stable word for what a finding is about. Scripts may compare it;
// docs/reference/checks.md explains each.
type Kind string

// The kinds that other packages compare.
const (
	NoAnswer       Kind = "no-answer"
	SplitBrain     Kind = "split-brain"
	QuorumLost     Kind = "quorum-lost"
	Divergence     Kind = "divergence"
	ClusterChanged Kind = "cluster-changed"
	WentBack       Kind = "revision-went-back"
	AlarmCorrupt   Kind = "alarm-corrupt"
	AlarmNoSpace   Kind = "alarm-nospace"
	NoLeader       Kind = "no-leader"
	HashUnknown    Kind = "hash-unknown"

	HistoryBreak  Kind = "history-break"
	BackupLost    Kind = "backup-lost"
	BackupMissing Kind = "backup-none"
	BackupStale   Kind = "backup-old"
	BackupDamaged Kind = "verify-failed"
	StoreShared   Kind = "store-shared"
)

// Kinds has all kinds, the most urgent first. Findings of one severity are shown in this order.
var Kinds = []Kind{
	NoAnswer, SplitBrain, QuorumLost, "force-new-cluster", Divergence, "cluster-differs", HistoryBreak,
	ClusterChanged, WentBack, AlarmCorrupt,
	AlarmNoSpace, "alarm-other", "alarm-of-gone-member", NoLeader, "read-fails", "fault-tolerance",
	"member-stuck", "members-differ",
	"leader-differs", "leader-flapping", "term-differs", "unreachable", "endpoint", "misrouted",
	"members-unseen", "peer-unreachable", "auth-refused", "never-started", "server-error", "lag", "learner",
	"even-voters", "single-voter", "quota", "growth", "fragmentation", "never-compacts", "version-bug",
	"version-skew", "version-old", "downgrade", "v2-keys", "users-unrecorded",
	"slow-fsync", "slow-commit", "clock", "certificate", "tls", "installer-ca-key", "restore-refused",
	BackupMissing, BackupLost, BackupStale, "backup-store", "backup-not-configured", "record-spooled",
	"daemon-none", "record-lag", "record-gap", "history-unchecked", "keys-dropped", "key-untrusted",
	"example-keys",
	"copy-store", "copy-lag", BackupDamaged, "signature", "retention", "verify-old", "drill-failed", "drill-old",
	"standby-diverged", "standby-stale", "daemon-silent", StoreShared,
	"identity-unchecked", "identity-on-master", "paused", "keys-unpinned", "kit-none", "kit-ca-keys",
	"etcd-unprotected", "job-failing", HashUnknown,
}

// OfBackups reports whether findings of this kind follow from the backups, and not from the members' answers.
func (k Kind) OfBackups() bool {
	return k == HistoryBreak || order(k) >= order(BackupMissing) && k != HashUnknown
}

func order(k Kind) int { return slices.Index(Kinds, k) }
