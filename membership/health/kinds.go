package health

import (
	"slices"

	"etcd-steward/internal/trait"
)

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
var Kinds = trait.Declare([]trait.Row[Kind]{
	row(NoAnswer),
	row(SplitBrain),
	row(QuorumLost, trait.Counted, trait.OwnAlert),
	row("force-new-cluster", trait.PerHost),
	row(Divergence, trait.Counted, trait.OwnAlert),
	row("cluster-differs"),
	row(HistoryBreak, trait.OfBackups, trait.OwnAlert),
	row(ClusterChanged, trait.Counted, trait.OwnAlert),
	row(WentBack, trait.Counted, trait.OwnAlert),
	row(AlarmCorrupt, trait.Counted, trait.OwnAlert),
	row(AlarmNoSpace, trait.Counted, trait.OwnAlert),
	row("alarm-other", trait.OwnAlert),
	row("alarm-of-gone-member", trait.OwnAlert),
	row(NoLeader, trait.Counted),
	row("read-fails"),
	row("fault-tolerance"),
	row("member-stuck"),
	row("members-differ"),
	row("leader-differs"),
	row("leader-flapping"),
	row("term-differs"),
	row("unreachable"),
	row("endpoint"),
	row("misrouted"),
	row("members-unseen"),
	row("peer-unreachable"),
	row("auth-refused"),
	row("never-started"),
	row("server-error"),
	row("lag"),
	row("learner"),
	row("even-voters"),
	row("single-voter"),
	row("quota"),
	row("growth"),
	row("fragmentation"),
	row("never-compacts"),
	row("version-bug"),
	row("version-skew"),
	row("version-old"),
	row("downgrade"),
	row("v2-keys"),
	row("users-unrecorded"),
	row("slow-fsync"),
	row("slow-commit"),
	row("clock"),
	row("certificate", trait.PerHost, trait.OwnAlert),
	row("tls", trait.PerHost),
	row("installer-ca-key"),
	row("restore-refused"),
	row(BackupMissing, trait.OfBackups, trait.OwnAlert),
	row(BackupLost, trait.OfBackups, trait.Published),
	row(BackupStale, trait.OfBackups, trait.OwnAlert),
	row("backup-store", trait.OfBackups),
	row("backup-not-configured", trait.OfBackups),
	row("record-spooled", trait.OfBackups),
	row("daemon-none", trait.OfBackups),
	row("record-lag", trait.OfBackups, trait.Published),
	row("record-gap", trait.OfBackups, trait.WarningAlerts),
	row("history-unchecked", trait.OfBackups, trait.WarningAlerts),
	row("keys-dropped", trait.OfBackups, trait.Published),
	row("key-untrusted", trait.OfBackups, trait.PerHost, trait.Published, trait.WarningAlerts),
	row("example-keys", trait.OfBackups),
	row("copy-store", trait.OfBackups, trait.Published),
	row("copy-lag", trait.OfBackups, trait.Published),
	row(BackupDamaged, trait.OfBackups, trait.WarningAlerts, trait.OwnAlert),
	row("signature", trait.OfBackups, trait.WarningAlerts),
	row("retention", trait.OfBackups, trait.Published, trait.WarningAlerts),
	row("verify-old", trait.OfBackups),
	row("drill-failed", trait.OfBackups, trait.OwnAlert),
	row("drill-old", trait.OfBackups, trait.Published),
	row("standby-diverged", trait.OfBackups, trait.OfStandby, trait.PerHost, trait.Published, trait.OwnAlert),
	row("standby-stale", trait.OfBackups, trait.OfStandby, trait.PerHost, trait.Published,
		trait.WarningAlerts),
	row("daemon-silent", trait.OfBackups, trait.WarningAlerts),
	row(StoreShared, trait.OfBackups, trait.Published),
	row("identity-unchecked", trait.OfBackups),
	row("identity-on-master", trait.OfBackups),
	row("paused", trait.OfBackups),
	row("keys-unpinned", trait.OfBackups),
	row("kit-none", trait.OfBackups),
	row("kit-ca-keys", trait.OfBackups, trait.Published),
	row("etcd-unprotected", trait.OfBackups),
	row("job-failing", trait.OfBackups, trait.WarningAlerts),
	row(HashUnknown),
})

func row(k Kind, traits ...trait.Set) trait.Row[Kind] {
	r := trait.Row[Kind]{Kind: k}
	for _, t := range traits {
		r.Traits |= t
	}
	return r
}

// OfBackups reports whether findings of this kind follow from the backups, and not from the members' answers.
func (k Kind) OfBackups() bool { return trait.Has(k, trait.OfBackups) }

func order(k Kind) int { return slices.Index(Kinds, k) }
