package health

import (
	"cmp"
	"fmt"
	"time"
)

// Backup is what is known of the cluster's backups.
type Backup struct {
	// Configured reports that a store is configured. Without one, all other fields are empty.
	Configured bool
	Store      string
	Err        error // why the store or its repository cannot be read; the fields below are empty then
	Hint       string

	Newest         time.Time // when the newest good backup began; zero: there is none
	NewestID       string
	NewestRevision int64
	MaxAge         time.Duration // 0: 12 h

	// Recording reports that a change log is kept. Every change until Through is in the store.
	Recording       bool
	Through         time.Time
	ThroughRevision int64
	Lag             time.Duration // how far that may be behind; 0: 5 min
	Gaps            []Gap         // newest first

	// Verified is the newest verification of any backup; zero: there was none.
	Verified   time.Time
	VerifiedOK bool
	VerifiedID string
	// Untrusted reports that some verifications do not count because of who signed them.
	Untrusted        bool
	VerifiedRevision int64
	VerifyProblem    string
	VerifiedMaxAge   time.Duration // 0: 2 days

	// PausedUntil is when the pause of scheduled jobs ends, and PausedWhy its host and reason; zero: none.
	PausedUntil time.Time
	PausedWhy   string
	Rehearsal   Rehearsal

	// Unpinned reports that this master was set up with a roster, and that the marks of any key still count.
	Unpinned bool

	// WithoutKit is this machine's host name if it is a master, and has no node kit in the store.
	WithoutKit string
}

// Gap is a range of revisions that cannot be restored.
type Gap struct {
	Text string
	// Open reports that no backup is newer: what happens now cannot be restored either.
	Open bool
}

// backupJudge judges what can be restored.
type backupJudge struct {
	*judge
	Backup
}

func (b backupJudge) judgeAll() {
	b.MaxAge, b.Lag = cmp.Or(max(b.MaxAge, 0), 12*time.Hour), cmp.Or(max(b.Lag, 0), 5*time.Minute)
	b.VerifiedMaxAge = cmp.Or(max(b.VerifiedMaxAge, 0), 48*time.Hour)
	age := b.Now.Sub(b.Newest)
	switch {
	case !b.Configured:
		b.add(Info, "backup-not-configured", 0, Finding{
			Text: "no store is configured: the state of the backups is unknown",
			Next: "set store in /etc/steward/steward.yaml; or once: steward health --store s3://BUCKET/PREFIX",
		})
		return
	case b.Err != nil:
		b.add(Warning, "backup-store", 0, Finding{
			Text:     "the backups cannot be read",
			Evidence: b.Err.Error(), Next: cmp.Or(b.Hint, "steward backup list"),
		})
		return
	case b.Newest.IsZero():
		b.add(Critical, "backup-none", 0, Finding{
			Text: "there is no backup to restore from", Evidence: b.Store, Next: "steward backup create",
		})
	case age > b.MaxAge:
		severity := Warning
		if age > 4*b.MaxAge {
			severity = Critical
		}
		b.add(severity, "backup-old", 0, Finding{
			Text: "the newest backup is " + span(age) + " old",
			Evidence: fmt.Sprintf("%s at revision %d; at most %s is expected", b.NewestID, b.NewestRevision,
				span(b.MaxAge)),
			Next: "steward backup create; find out on the masters why stewardd takes none: " +
				"journalctl -u stewardd",
		})
	}
	if b.Recording {
		b.judgeRecording()
	}
	if !b.Newest.IsZero() {
		b.judgeVerification()
	}
	if b.PausedUntil.After(b.Now) {
		b.add(Info, "paused", 0, Finding{
			Text:     "scheduled jobs are paused for another " + span(b.PausedUntil.Sub(b.Now)),
			Evidence: b.PausedWhy, Next: "steward pause --end",
		})
	}
	b.judgeRehearsal()
	b.judgeMaster()
}

// judgeMaster reports the steps that remain after the setup of this master.
func (b backupJudge) judgeMaster() {
	if b.Unpinned { // no warning: other masters may still have to join
		b.add(Info, "keys-unpinned", 0, Finding{
			Text:     "no keys are pinned: verifications can be forged",
			Evidence: "trust.roster_key is set, but not trust.hosts",
			Next:     "when all masters have joined, on each: steward setup --pin",
		})
	}
	if b.WithoutKit != "" { // no warning: a deployment tool may be able to set the machine up again
		b.add(Info, "kit-none", 0, Finding{
			Text:     "this master has no node kit: backups alone cannot restore an empty machine",
			Evidence: "no kit of " + b.WithoutKit + " in " + b.Store, Next: "steward backup kit",
		})
	}
}

// judgeRecording judges the change log.
func (b backupJudge) judgeRecording() {
	if lag := b.Now.Sub(b.Through); lag > b.Lag {
		evidence := "nothing is recorded yet"
		if !b.Through.IsZero() {
			evidence = fmt.Sprintf("every change until %s (revision %d) is in the store, %s ago",
				b.Through.UTC().Format(time.RFC3339), b.ThroughRevision, span(lag))
		}
		b.add(Warning, "record-lag", 0, Finding{
			Text: "changes are not being recorded: what happens now could be lost", Evidence: evidence,
			Next: "on the masters: systemctl status stewardd",
		})
	}
	if len(b.Gaps) == 0 {
		return
	}
	// Nothing can be done about a gap that a later backup ends.
	severity, f := Info, Finding{
		Text: "some moments between backups cannot be restored", Evidence: b.Gaps[0].Text,
		Next: "steward backup list",
	}
	if b.Gaps[0].Open {
		severity, f.Next = Warning, "steward backup create"
		f.Text = "what happens now cannot be restored: the change log has a gap, and no backup is newer"
	}
	b.add(severity, "record-gap", 0, f)
}

// judgeVerification judges the newest verification.
func (b backupJudge) judgeVerification() {
	switch age := b.Now.Sub(b.Verified); {
	case b.Verified.IsZero():
		evidence := b.Store
		if b.Untrusted {
			evidence += ": verifications by untrusted hosts are ignored (see steward backup trust list)"
		}
		b.add(Warning, "verify-old", 0, Finding{
			Text: "no backup was ever verified", Evidence: evidence, Next: "steward backup verify",
		})
	case !b.VerifiedOK:
		b.add(Critical, "verify-failed", 0, Finding{
			Text:     "the last backup that was verified is damaged",
			Evidence: b.VerifiedID + ": " + b.VerifyProblem,
			Next:     "steward backup create; steward backup verify --all",
		})
	case age > b.VerifiedMaxAge:
		b.add(Warning, "verify-old", 0, Finding{
			Text:     "the last verification is " + span(age) + " old",
			Evidence: fmt.Sprintf("%s at revision %d", b.VerifiedID, b.VerifiedRevision),
			Next:     "steward backup verify",
		})
	}
}
