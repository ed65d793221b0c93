package health

import (
	"slices"
)

// Kind is a stable word for what a finding is about. Scripts may compare it;
// docs/reference/checks.md explains each.
type Kind string

// The kinds that other packages compare.
const (
	NoAnswer        Kind = "no-answer"
	SplitBrain      Kind = "split-brain"
	QuorumLost      Kind = "quorum-lost"
	Divergence      Kind = "divergence"
	ClusterChanged  Kind = "cluster-changed"
	WentBack        Kind = "revision-went-back"
	AlarmCorrupt    Kind = "alarm-corrupt"
	AlarmNoSpace    Kind = "alarm-nospace"
	NoLeader        Kind = "no-leader"
	PeerUnreachable Kind = "peer-unreachable"
	HashUnknown     Kind = "hash-unknown"
	SetAside        Kind = "set-aside"

	HistoryBreak  Kind = "history-break"
	BackupLost    Kind = "backup-lost"
	BackupMissing Kind = "backup-none"
	BackupStale   Kind = "backup-old"
	BackupDamaged Kind = "verify-failed"
	StoreShared   Kind = "store-shared"
)

// Kinds has all kinds, the most urgent first. Findings of one severity are shown in this order.
// TestDocs copies the comment of each row, "severity: meaning", to the manual.
var Kinds = declareKinds([]kindRow{
	// critical: No known member answers.
	row(NoAnswer, TraitRecoverable),
	// critical; warning on masters without a leader: Members that a restore left out still run with their old
	// data.
	row(SplitBrain, TraitRecoverable),
	// critical: Too few voters answer and follow one leader.
	row(QuorumLost, TraitCounted, TraitOwnAlert, TraitRecoverable),
	// critical: This machine's etcd is set to start with `--force-new-cluster`.
	row("force-new-cluster", TraitPerHost),
	// critical: Members hold different data, or a stopped one has writes that the cluster lacks.
	row(Divergence, TraitCounted, TraitOwnAlert, TraitRecoverable),
	// critical: The cluster began empty, and this machine has a sign of other data, such as a missing mount
	// or an earlier data directory. Only root sees this finding.
	row("began-empty", TraitPerHost),
	// critical: An endpoint belongs to another cluster.
	row("cluster-differs"),
	// critical: The cluster does not continue its backups.
	row(HistoryBreak, TraitOfBackups, TraitOwnAlert, TraitRecoverable),
	// critical for up to an hour: The cluster ID changed (trend).
	row(ClusterChanged, TraitCounted, TraitOwnAlert),
	// critical for an hour: A member's revision went backwards (trend).
	row(WentBack, TraitCounted, TraitOwnAlert),
	// critical: etcd's own check found different data.
	row(AlarmCorrupt, TraitCounted, TraitOwnAlert, TraitRecoverable),
	// critical: A database reached its quota, so the cluster refuses writes.
	row(AlarmNoSpace, TraitCounted, TraitOwnAlert, TraitRecoverable),
	// critical: etcd has raised an unknown alarm.
	row("alarm-other", TraitOwnAlert),
	// warning: A removed member's alarm is still raised.
	row("alarm-of-gone-member", TraitOwnAlert),
	// critical; warning if only some: Members know no leader.
	row(NoLeader, TraitCounted),
	// critical: There is a leader, but no linearizable read returned in time.
	row("read-fails"),
	// warning: Voters are missing, or there are only two.
	row("fault-tolerance", TraitRecoverable),
	// warning: A member runs, but applies nothing or finishes no request.
	row("member-stuck"),
	// warning, or as bad as its symptoms: The settings, the log or the restarts of this machine's etcd show
	// why it does not work, works badly, or would not start again. Only root sees this finding.
	row("member-fault", TraitPerHost),
	// warning: etcd works, but a static pod of Kubernetes' control plane on this machine does not. Only root
	// sees this finding.
	row("control-plane", TraitPerHost),
	// warning: A member's list of members differs from the majority's.
	row("members-differ"),
	// warning; critical if both have a quorum: Members follow different leaders.
	row("leader-differs"),
	// warning: The leader changed 3 times in 15 minutes (trend).
	row("leader-flapping"),
	// warning: A member's raft term differs from the leader's.
	row("term-differs"),
	// warning: A member does not answer from here.
	row("unreachable", TraitRecoverable),
	// warning: An endpoint is a gRPC proxy, or is silent and belongs to no member.
	row("endpoint"),
	// warning: A member advertises a client URL that does not lead to it.
	row("misrouted"),
	// info: Most members cannot be checked from this machine.
	row("members-unseen"),
	// warning; info for an only member: A member answers clients, but not on its peer URL.
	row(PeerUnreachable),
	// warning; critical if no member answers fully: This etcd user lacks permissions.
	row("auth-refused"),
	// warning: A member was added and never started.
	row("never-started"),
	// warning: A member reports an error of its own.
	row("server-error"),
	// warning at 1,000 entries, critical at 5,000 unapplied: A member is behind.
	row("lag"),
	// info; warning after 10 min, or 5 without progress: A member does not vote yet (trend).
	row("learner"),
	// info: An even number of voters adds no fault tolerance.
	row("even-voters"),
	// info: The cluster has only one voter.
	row("single-voter"),
	// warning at 80 %, critical at 95 %: A database is close to its quota.
	row("quota"),
	// warning at 3 days, critical at 4 hours: A database will soon reach its quota (trend). After a
	// restore, growth counts from the second compaction, or after an hour.
	row("growth"),
	// warning: At least 45 % of a file of 100 MiB or more is free space.
	row("fragmentation"),
	// info from 10,000 revisions: The history was never compacted, or not for a week.
	row("never-compacts"),
	// info to critical: This version of etcd has a known bug.
	row("version-bug"),
	// info, warning or critical: Members differ by a patch, a minor version, or several.
	row("version-skew"),
	// warning: etcd is older than 3.5.
	row("version-old"),
	// info: A downgrade is in progress.
	row("downgrade"),
	// warning: etcd has, or may have, keys of the v2 API, which no backup contains.
	row("v2-keys"),
	// info: On etcd 3.4, changes of users trigger no snapshot.
	row("users-unrecorded"),
	// info at 10 ms, warning at 0.5 s, critical at 1 s: The WAL's p99 fsync latency is high. Two syncs
	// of over a second within two minutes are a warning too.
	row("slow-fsync"),
	// info at 25 ms, warning at 0.25 s: The database's p99 commit latency is high.
	row("slow-commit"),
	// warning: A member's clock is off by 2 s, or the newest backup is dated in the future.
	row("clock"),
	// info at 30 days, warning at 14, critical at 7: A certificate expires soon, or is invalid.
	row("certificate", TraitPerHost, TraitOwnAlert),
	// critical if the cluster needs it, else info: A TLS file here does not suit its role.
	row("tls", TraitPerHost),
	// info: kubespray's CA lacks its matching key on this machine.
	row("installer-ca-key"),
	// info, only for root: A restore would refuse this machine's layout.
	row("restore-refused"),
	// info: Commands have set aside data or files on this machine. The finding says when each can go.
	row(SetAside, TraitPerHost),
	// critical: The store holds no good backup.
	row(BackupMissing, TraitOfBackups, TraitOwnAlert),
	// critical: Backups that a stewardd knew have vanished.
	row(BackupLost, TraitOfBackups, TraitPublished),
	// warning at 2 intervals (12 h), critical at 8 (48 h): The newest good backup is old.
	row(BackupStale, TraitOfBackups, TraitOwnAlert, TraitCriticalAlert),
	// warning; critical for the newest backup: The store is unreadable, or that backup is archived or lacks
	// its KMS key, or a stored document needs a newer release. If the store fails stewardd, the finding
	// says since when nothing has been stored.
	row("backup-store", TraitOfBackups),
	// info: No store is configured here.
	row("backup-not-configured", TraitOfBackups),
	// warning: stewardd is stopped, and its spool has changes that the store lacks.
	row("record-spooled", TraitOfBackups),
	// warning on a master that was set up, else info: No stewardd runs on a member's machine.
	row("daemon-none", TraitOfBackups),
	// warning at the daemon's limit, or 5 min: The change log is behind.
	row("record-lag", TraitOfBackups, TraitPublished, TraitCriticalAlert),
	// warning until the next backup, then info: Some revisions cannot be restored.
	row("record-gap", TraitOfBackups, TraitWarningAlerts),
	// warning: It is not known whether etcd's data follows from the backup that a restore would use.
	// Compare the two before you restore.
	row("history-unchecked", TraitOfBackups, TraitWarningAlerts),
	// info for about a day: More than half of at least 10 keys were deleted.
	row("keys-dropped", TraitOfBackups, TraitPublished),
	// warning: This host signs with a revoked or an unknown key, as after losing its state directory.
	row("key-untrusted", TraitOfBackups, TraitPerHost, TraitPublished, TraitWarningAlerts),
	// warning: A list in the store revokes a host without the join code's signature, or cannot be read.
	row("revocation-unverified", TraitOfBackups),
	// warning: The configuration has a key from a published example.
	row("example-keys", TraitOfBackups),
	// info at 30 days, warning at 14: The SAS token of the store or of a copy expires soon.
	row("token-expires", TraitOfBackups, TraitPerHost, TraitPublished, TraitWarningAlerts),
	// warning: A copy is unreadable, cannot log in, or holds another repository.
	row("copy-store", TraitOfBackups, TraitPublished),
	// warning at 2 intervals (2 days): A copy is behind.
	row("copy-lag", TraitOfBackups, TraitPublished),
	// critical until a later backup is verified: A backup or the change log is damaged.
	row(BackupDamaged, TraitOfBackups, TraitWarningAlerts, TraitOwnAlert),
	// warning; info for older backups or a key that is only missing here: A restore would not trust a backup.
	row("signature", TraitOfBackups, TraitWarningAlerts),
	// warning: Expired backups are not being removed.
	row("retention", TraitOfBackups, TraitPublished, TraitWarningAlerts),
	// warning: Machines prune by different retention policies or time zones.
	row("retention-differs", TraitOfBackups, TraitWarningAlerts),
	// warning: Some masters send notifications or pings, and others do not.
	row("notify-differs", TraitOfBackups),
	// warning until setup has run, then info: This machine has backed up the cluster under another name.
	row("cluster-renamed", TraitOfBackups, TraitPerHost, TraitPublished, TraitWarningAlerts),
	// warning at 2 intervals (2 days); info in a new repository: No backup was read back recently.
	row("verify-old", TraitOfBackups),
	// critical: A drill failed, and none has since passed with that backup or a newer one.
	row("drill-failed", TraitOfBackups, TraitOwnAlert),
	// warning at 2 intervals; info at 90 days: The last successful drill is old.
	row("drill-old", TraitOfBackups, TraitPublished),
	// critical: This machine's standby does not match a member's hash.
	row("standby-diverged", TraitOfBackups, TraitOfStandby, TraitPerHost, TraitPublished, TraitOwnAlert),
	// warning at 30 min: The standby is not being updated.
	row("standby-stale", TraitOfBackups, TraitOfStandby, TraitPerHost, TraitPublished,
		TraitWarningAlerts),
	// warning after 3 h, for a day: A stewardd has stopped reporting.
	row("daemon-silent", TraitOfBackups, TraitWarningAlerts),
	// info: The store and all copies are on the file system of this machine's etcd.
	row(StoreShared, TraitOfBackups, TraitPublished),
	// info at 90 days: Nobody has recently checked that the identity still exists.
	row("identity-unchecked", TraitOfBackups),
	// info; warning after a day: The identity that setup wrote is still on this master. Only root sees that.
	// It is also an info while `allow_identity_on_master` is set.
	row("identity-on-master", TraitOfBackups),
	// info; warning after 15 min without progress: A plan, such as a restore, is unfinished.
	row("plan-open", TraitOfBackups, TraitWarningAlerts),
	// info: Scheduled jobs are paused.
	row("paused", TraitOfBackups),
	// info: Signing keys were not pinned after setup.
	row("keys-unpinned", TraitOfBackups),
	// info: A member has no node kit.
	row("kit-none", TraitOfBackups),
	// info: Nobody has chosen whether this master's kit includes the CA keys.
	row("kit-ca-keys", TraitOfBackups, TraitPublished),
	// info: This machine has a credential that its configuration has no use for.
	row("credential-unused", TraitOfBackups, TraitPerHost, TraitPublished),
	// info: Another etcd on this machine belongs to no configured cluster.
	row("etcd-unprotected", TraitOfBackups),
	// warning: A job of some master's stewardd is failing.
	row("job-failing", TraitOfBackups, TraitWarningAlerts),
	// info: A member's data could not be compared.
	row(HashUnknown),
})

func row(k Kind, traits ...Trait) kindRow {
	r := kindRow{Kind: k}
	for _, t := range traits {
		r.Traits |= t
	}
	return r
}

// OfBackups reports whether findings of this kind follow from the backups, and not from the members' answers.
func (k Kind) OfBackups() bool { return HasTrait(k, TraitOfBackups) }

func order(k Kind) int { return slices.Index(Kinds, k) }

// A Trait is made of the constants below.
type Trait uint

const (
	// TraitOfBackups follows from the backups, and not from the members' answers.
	TraitOfBackups Trait = 1 << iota
	// TraitOfStandby is known only to the machine that has the standby.
	TraitOfStandby
	// TraitPerHost is about the files of one machine, unless it names a member.
	// Each host sends its own message.
	TraitPerHost
	// TraitPublished is about backups, and still stored for `steward fleet`: it needs a master's
	// configuration or disks. A reader of the store finds the others itself, and sooner. A survey's findings
	// are all stored.
	TraitPublished
	// TraitCounted has a metric from the start, with 0, so that alerts can tell "none" from "no survey yet".
	TraitCounted
	// TraitWarningAlerts raises EtcdBackupWarning if it is a warning.
	TraitWarningAlerts
	// TraitOwnAlert has a rule of its own. Any other critical finding raises EtcdCriticalFinding.
	TraitOwnAlert
	// TraitRecoverable is repaired or ruled out by `steward recover`, even if its advice names no command.
	// Its alert's runbook names that command too.
	TraitRecoverable
	// TraitCriticalAlert is only a warning at first, but raises a critical alert, and so sends a critical
	// message.
	TraitCriticalAlert
)

// A kindRow has the traits of a kind.
type kindRow struct {
	Kind   Kind
	Traits Trait
}

var traitsByKind = map[Kind]Trait{}

// declareKinds records rows while the program is initialized, and returns their kinds in order.
func declareKinds(rows []kindRow) (all []Kind) {
	for _, r := range rows {
		traitsByKind[r.Kind] = r.Traits
		all = append(all, r.Kind)
	}
	return all
}

// HasTrait reports whether a kind has a trait. An unknown kind has none.
func HasTrait(kind Kind, t Trait) bool { return traitsByKind[kind]&t != 0 }
