package health

import (
	"cmp"
	"fmt"
	"time"

	"etcd-steward/internal/hint"
)

// remindAfter is how long a drill, or the check of an identity, is taken as proof.
const remindAfter = 90 * 24 * time.Hour

// moveIdentityWithin is how long a person has after setup to take the identity off the master.
const moveIdentityWithin = 24 * time.Hour

// Rehearsal is what is known of drills, and of the checks of the operator's identity.
type Rehearsal struct {
	// Proven is the end of the last successful drill; zero: there was none. RestoreSeconds is how long it
	// took until etcd answered.
	Proven         time.Time
	RestoreSeconds float64
	// MaxAge is set if this machine has a schedule of drills.
	MaxAge time.Duration
	// Failure describes a failed drill that no later one has made up for.
	Failure string
	// IdentityOnMaster reports that this machine's configuration allows drills or a standby on a master.
	IdentityOnMaster bool
	// IdentityLeft is a file on this master that setup has written at IdentityWritten.
	IdentityLeft    string
	IdentityWritten time.Time
	// IdentitySince is the last check of the identity or, if IdentityChecked is not set, the time of the
	// first backup. It is zero if backups are not encrypted.
	IdentitySince   time.Time
	IdentityChecked bool
}

// judgeRehearsal judges drills and the checks of the identity.
func (b backupJudge) judgeRehearsal() {
	drill := hint.F("{steward drill --identity FILE --no-standby}") // a success from a standby is not recorded
	r := b.Rehearsal
	switch age, limit := b.Now.Sub(r.Proven), cmp.Or(r.MaxAge, remindAfter); {
	case r.Failure != "":
		b.add(Critical, "drill-failed", 0, draft{
			Text: "a drill has failed: a restore would fail too", Evidence: r.Failure,
			Next: hint.F("{steward backup create}; %s", drill),
		})
	case !r.Proven.IsZero() && age > limit:
		severity := Info
		if r.MaxAge > 0 {
			severity = Warning
		}
		b.add(severity, "drill-old", 0, draft{
			Text:     "the last successful drill is " + span(age) + " old",
			Evidence: fmt.Sprintf("at most %s is expected", span(limit)), Next: drill,
		})
	}
	if age := b.Now.Sub(r.IdentitySince); !r.IdentitySince.IsZero() && age > remindAfter {
		evidence := "it was never checked, and the repository is " + span(age) + " old"
		if r.IdentityChecked {
			evidence = "the last check is " + span(age) + " old"
		}
		b.add(Info, "identity-unchecked", 0, draft{
			Text: "check that you still have the identity that decrypts the backups", Evidence: evidence,
			Next: hint.F("{steward identity check --identity FILE}"),
		})
	}
	if r.IdentityLeft != "" {
		severity := Warning
		if b.Now.Sub(r.IdentityWritten) < moveIdentityWithin {
			severity = Info
		}
		b.add(severity, "identity-on-master", 0, draft{
			Text:     "the identity is still on this master: an intruder here could read every backup",
			Evidence: "setup wrote it to " + r.IdentityLeft,
			Next:     hint.F("keep two copies elsewhere, and check each with {steward identity check --identity FILE}; then: {rm %s}", r.IdentityLeft),
		})
	} else if r.IdentityOnMaster {
		b.add(Info, "identity-on-master", 0, draft{
			Text:     "this master may hold the identity: an intruder here could read every backup",
			Evidence: "allow_identity_on_master is true for drill or standby",
			Next:     hint.Plain("move them to another machine, then remove the setting and the identity here"),
		})
	}
}

// standbyStale is how long a standby may go without an update.
const standbyStale = 30 * time.Minute

// Standby is the state of the database that this machine keeps up to date from the store.
type Standby struct {
	Revision int64 `json:"revision"`
	// Updated is when it last held the newest restore point; zero if its state cannot be read.
	Updated time.Time `json:"updated,omitzero"`
	// Proven is when a member reported the HashKV that it has at ProvenRevision.
	Proven         time.Time `json:"proven,omitzero"`
	ProvenRevision int64     `json:"proven_revision,omitempty"`
	// Divergence names a revision and two hashes, Problem why the last update failed.
	Divergence string `json:"divergence,omitempty"`
	Problem    string `json:"problem,omitempty"`
}

func judgeStandby(j *judge) {
	switch s := j.Standby; {
	case s == nil:
	case s.Divergence != "":
		j.add(Critical, "standby-diverged", 0, draft{
			Text:     "the backups and a member hold different data: the newest restore point is in doubt",
			Evidence: s.Divergence, Next: hint.F("{steward backup create}; {steward backup verify --all}"),
		})
	case j.Now.Sub(s.Updated) > standbyStale:
		text := "the standby's state is unknown"
		if !s.Updated.IsZero() {
			text = "the standby has not been updated for " + span(j.Now.Sub(s.Updated))
		}
		j.add(Warning, "standby-stale", 0, draft{
			Text: text, Evidence: cmp.Or(s.Problem, "stewardd is stopped or paused, or still fetching"),
			Next: hint.F("{journalctl -u stewardd}"),
		})
	}
}
