package health

import (
	"fmt"
	"slices"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/internal/hint"
)

// A DamagedBackup failed a verification, or lacks its data or an intact manifest.
type DamagedBackup struct{ ID, Problem string }

// A DamagedRange is a part of the change log that failed a verification.
type DamagedRange struct {
	First, Last int64
	Problem     string
	Found       time.Time
	// Disagrees reports that the objects are intact, but do not rebuild to the data that etcd had.
	Disagrees bool
}

var afterDamage = hint.F("{steward backup create}; {steward backup verify --all}")

// judgeSnapshots reports damaged backups. IDs sort by time.
func (b backupJudge) judgeSnapshots() {
	upgrade := hint.F("install the newest version that any master has: {steward version}")
	switch {
	case b.Err != nil:
	case b.Newer != nil:
		b.add(Critical, "backup-store", 0, draft{
			Text: "this release is too old for the store", Evidence: b.Newer.Error(),
			NotReady: "store: " + b.Newer.Error(), Next: upgrade,
		})
	case b.Unreadable != "":
		b.add(Critical, "backup-store", 0, draft{
			Text: "the newest backup is unreadable", Evidence: b.Unreadable, NotReady: "store: " + b.Unreadable,
			Next: hint.F("retrieve it from the archive, or enable its KMS key and allow kms:Decrypt; {steward backup list}"),
		})
	case b.NewerForPrunes != nil:
		b.add(Warning, "backup-store", 0, draft{
			Text: "this release is too old to prune the store", Evidence: b.NewerForPrunes.Error(), Next: upgrade,
		})
	}
	switch {
	case len(b.Damaged) > 0 && b.Damaged[0].ID > b.NewestID:
		d := b.Damaged[0]
		b.add(Critical, BackupDamaged, 0, draft{
			Text: "the newest backup is damaged", Evidence: d.ID + ": " + d.Problem, Next: afterDamage,
			NotReady: fmt.Sprintf("backup %s is damaged: %s", d.ID, d.Problem),
		})
	case !b.Verified.IsZero() && !b.VerifiedOK:
		f := draft{
			Text:     "the last backup that was verified is damaged",
			Evidence: b.VerifiedID + ": " + b.VerifyProblem, Next: afterDamage,
		}
		if !b.NewerIntact { // the store may have done the same to newer ones
			f.NotReady = fmt.Sprintf("backup %s is damaged: %s", b.VerifiedID, b.VerifyProblem)
		}
		b.add(Critical, BackupDamaged, 0, f)
	case len(b.Damaged) > 0:
		b.add(Info, BackupDamaged, 0, draft{
			Text: "an older backup is damaged", Evidence: b.Damaged[0].ID + ": " + b.Damaged[0].Problem,
			Next: hint.F("{steward backup list --all}"),
		})
	}
}

// judgeLog reports damage in the change log. stewardd takes a snapshot within seconds, so the finding
// outlasts that: otherwise nobody would learn that the store damages objects.
func (b backupJudge) judgeLog() {
	if len(b.DamagedLog) == 0 {
		return
	}
	d := b.DamagedLog[0]
	what, next := "the change log is damaged", hint.F("check the store's disks; {steward backup verify --all}")
	if d.Disagrees {
		what, next = "the change log disagrees with etcd's data", hint.F("{steward backup verify --all --deep}")
	}
	severity, f := Critical, draft{
		Text:     what + " before the newest backup",
		Evidence: fmt.Sprintf("revisions %d to %d: %s", d.First, d.Last, d.Problem),
		Next:     next,
	}
	switch {
	case d.Last > b.NewestRevision:
		f.Text, f.Next = what+" after the newest backup", afterDamage
		f.NotReady = what + ": " + f.Evidence
	case !b.VerifiedOK || b.VerifiedRevision < d.Last:
	case b.Now.Sub(d.Found) <= b.VerifiedMaxAge:
		severity = Warning
	default:
		severity = Info
	}
	b.add(severity, BackupDamaged, 0, f)
}

func (b backupJudge) judgeVerificationAge() {
	severity, f := Warning, draft{Next: hint.F("{steward backup verify}")}
	if store.AbilitiesOfURL(b.Store).Roles { // a master's own keys may only write
		f.Next = hint.F("with keys that can read backups, as those of the restore role: %s", f.Next)
	}
	switch age := b.Now.Sub(b.Verified); {
	case b.Newest.IsZero():
		return
	case b.Verified.IsZero():
		f.Text = "no backup was ever verified"
		f.Evidence = "each was proven when it was taken, but none was read back from the store"
		if b.Untrusted {
			f.Evidence = "verifications by untrusted hosts are ignored (see steward backup trust list)"
		} else if b.Now.Sub(b.First) <= b.VerifiedMaxAge &&
			slices.ContainsFunc(b.Daemons, func(d Daemon) bool { return d.Verifies }) {
			severity, f.Text = Info, "no backup is verified yet: the first verification is scheduled"
		}
	case b.VerifiedOK && age > b.VerifiedMaxAge:
		f.Text = "the last verification is " + span(age) + " old"
		f.Evidence = fmt.Sprintf("%s at revision %d", b.VerifiedID, b.VerifiedRevision)
	default:
		return
	}
	b.add(severity, "verify-old", 0, f)
}

// A KeyDrop is the deletion of more than half of the keys.
type KeyDrop struct {
	// Revision is the last one of Timeline that is known to have had Keys.
	Timeline       string
	Revision, Keys int64
	Left           int64
}

func (b backupJudge) judgeLoss() {
	if b.Lost == "" {
		return
	}
	accept := hint.F("to accept the loss: {steward backup create --adopt}")
	if len(b.Breaks) > 0 || slices.ContainsFunc(b.Copies, func(c Copy) bool { return c.Break != "" }) {
		// The same command would give up the earlier history.
		accept = hint.Plain("decide about the break in history before you accept the loss")
	}
	b.add(Critical, BackupLost, 0, draft{
		Text: "backups have vanished from the store", Evidence: b.Lost, NotReady: "backups lost: " + b.Lost,
		Next: hint.F("check that the store is mounted and who can delete in it, and put the backups back; %s", accept),
	})
}

// judgeDrop gives no warning: the deletion may be intended. At a break, the keys were lost, not deleted.
func (b backupJudge) judgeDrop() {
	d := b.Drop
	if d == nil || len(b.Breaks) > 0 {
		return
	}
	b.add(Info, "keys-dropped", 0, draft{
		Text:     fmt.Sprintf("most keys were deleted after revision %d", d.Revision),
		Evidence: fmt.Sprintf("the number of keys fell from %d to %d", d.Keys, d.Left),
		Next: hint.F("if that was a mistake: {steward restore plan --timeline %s --to-revision %d}",
			d.Timeline, d.Revision),
	})
}

// judgeSpool needs no store, whose outage is what fills the spool.
func (b backupJudge) judgeSpool() {
	if b.Spooled == "" {
		return
	}
	b.add(Warning, "record-spooled", 0, draft{
		Text: "recorded changes wait in this machine's spool: a restore would lack them", Evidence: b.Spooled,
		Next: hint.F("before a restore, let stewardd upload them: {systemctl start stewardd}"),
	})
}
