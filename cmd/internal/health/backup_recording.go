package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// Gap is a range of revisions that cannot be restored.
type Gap struct {
	Text string
	// Open reports that no backup is newer: what happens now cannot be restored either.
	Open bool
}

// A Recorder is what a running stewardd knows of the change log. That is more recent than a listing.
type Recorder struct {
	Started time.Time `json:"started"`
	State   string    `json:"state"`
	// Every change until Through, at Revision, is in the store; zero: nothing is recorded yet.
	Through  time.Time     `json:"through,omitzero"`
	Revision int64         `json:"revision,omitempty"`
	Limit    time.Duration `json:"limit_nanoseconds"` // how far Through can be behind
	// Stopped is why it does not record, and Unreached why the end of the log cannot be restored.
	Stopped   string `json:"stopped,omitempty"`
	Unreached string `json:"unreached,omitempty"`
}

const recordLag Kind = "record-lag"

// judgeRecorder needs no store, so it also works while that is unreachable.
func (b backupJudge) judgeRecorder() {
	r := b.Recorder
	if r == nil {
		return
	}
	var reasons []string
	if age := b.Now.Sub(cmp.Or(r.Through, r.Started)); age > r.Limit {
		what := "changes"
		if !r.Through.IsZero() {
			what = fmt.Sprintf("changes after revision %d", r.Revision)
		}
		reasons = append(reasons, fmt.Sprintf("%s not recorded for %s (limit %s): %s", what,
			age.Round(time.Second), r.Limit, r.State))
	}
	if r.Stopped != "" {
		reasons = append(reasons, r.Stopped)
	}
	if why := strings.Join(reasons, "; "); why != "" {
		b.add(Warning, recordLag, 0, draft{
			Text: b.notRecordedSince(r.Through), Evidence: why, NotReady: "changes: " + why,
			Next: hint.F("on the masters: {journalctl -u stewardd}"),
		})
	}
	if r.Unreached != "" {
		b.addOpenGap(r.Unreached)
	}
}

// judgeLag judges the change log by the store alone.
func (b backupJudge) judgeLag() {
	lag := b.Read.Sub(b.Through)
	if !b.Recording || b.Recorder != nil || lag <= b.Lag {
		return
	}
	evidence := "nothing is recorded yet"
	if !b.Through.IsZero() {
		evidence = fmt.Sprintf("every change until %s (revision %d) is in the store, %s ago",
			b.Through.UTC().Format(time.RFC3339), b.ThroughRevision, span(b.Now.Sub(b.Through)))
	} else if b.Read.Sub(b.First) <= b.Lag &&
		slices.ContainsFunc(b.Daemons, func(d Daemon) bool { return d.Records }) {
		return // its first flush is not due yet
	}
	b.add(Warning, recordLag, 0, draft{
		Text: b.notRecordedSince(b.Through), Evidence: evidence,
		Next: hint.F("on the masters: {systemctl status stewardd}"),
	})
}

func (b backupJudge) judgeGaps() {
	switch {
	case !b.Recording || len(b.Gaps) == 0:
	case b.Gaps[0].Open:
		b.addOpenGap(b.Gaps[0].Text)
	default: // nothing can be done about a gap that a later backup ends
		b.add(Info, "record-gap", 0, draft{
			Text: "some moments between backups cannot be restored", Evidence: b.Gaps[0].Text,
			Next: hint.F("{steward backup list}"),
		})
	}
}

func (b backupJudge) addOpenGap(evidence string) {
	b.add(Warning, "record-gap", 0, draft{
		Text:     "what happens now cannot be restored: the change log has a gap, and no backup is newer",
		Evidence: evidence, Next: hint.F("{steward backup create}"), NotReady: "changes: " + evidence,
	})
}

// CauseUnstored is shared by the findings that show that nothing reaches the store any more.
const CauseUnstored Cause = "nothing is stored"

// An Outage is a failure of the store, as this machine's stewardd meets it.
type Outage struct {
	// Since is the last moment at which it knows that something was stored.
	Since time.Time `json:"since"`
	// AtLeast reports that it has never reached the store, and that Since is its first attempt.
	AtLeast bool      `json:"at_least,omitempty"`
	Error   string    `json:"error"`
	Next    hint.Text `json:"next,omitzero"`
}

const storeFails Kind = "backup-store"

func nothingStored(since string) string { return "nothing has been stored since " + since }

// judgeStore reports a store that fails this command or the daemon. Only the daemon knows the consequence:
// a command that cannot read the store may just lack the keys.
func (b backupJudge) judgeStore() {
	d := draft{Text: "the backups cannot be read", Next: b.Hint, Cause: CauseUnstored}
	if b.Err != nil {
		d.Evidence, d.NotReady = b.Err.Error(), "store: "+b.Err.Error()
	}
	switch o := b.Outage; {
	case o == nil && b.Err == nil:
		return
	case o == nil:
		d.Cause = ""
	case b.Err == nil && b.lastStored().After(o.Since) && b.Read.Sub(b.Through) <= b.Lag:
		d.Text, d.Evidence = "this machine's stewardd cannot use the store", o.Error
		d.Next, d.Cause = o.Next, ""
	default:
		since := term.Time(o.Since)
		if b.Err == nil && !b.lastStored().IsZero() {
			since = term.Time(b.lastStored())
		} else if o.AtLeast {
			since = "at least " + since
		}
		d.Text, d.Evidence, d.Next = nothingStored(since)+": the store fails", o.Error, o.Next
		if b.Err != nil && len(b.memberNames()) > 1 { // another master can have other keys, or another route
			d.Confidence = Likely
		}
	}
	d.Next = d.Next.Or(hint.F("{steward backup list}"))
	b.add(Warning, storeFails, 0, d)
}

func (b *Backup) lastStored() time.Time {
	return slices.MaxFunc([]time.Time{b.Newest, b.Through}, time.Time.Compare)
}

// notRecordedSince is the text of record-lag, for a change log that is complete until a moment.
func (b backupJudge) notRecordedSince(through time.Time) string {
	const text = "changes are not being recorded"
	if through.IsZero() || b.Newest.After(through) {
		return text + ": what happens now could be lost"
	}
	return nothingStored(term.Time(through)) + ": " + text
}

// uniteNoQuorum gives the cause of an outage of etcd to what stewardd cannot do meanwhile.
func (j *judge) uniteNoQuorum() {
	isDown := func(f Finding) bool { return f.Kind == NoAnswer || f.Kind == QuorumLost }
	lead := slices.IndexFunc(j.found, isDown)
	if lead < 0 {
		return
	}
	cause := cmp.Or(j.found[lead].Cause, causeNoQuorum)
	lags := slices.ContainsFunc(j.found, func(f Finding) bool { return f.Kind == recordLag })
	for i, f := range j.found {
		if i == lead || f.Kind == recordLag || f.Kind == BackupStale && lags || f.Cause == causeJob+"etcd" {
			j.found[i].Cause = cause
		}
	}
}

// uniteUnstored gives one cause to the symptoms of a store that fails, or of daemons that store nothing. Each
// keeps its own advice, since it can outlast the cause.
func (j *judge) uniteUnstored() {
	lead := slices.IndexFunc(j.found, func(f Finding) bool { return f.Cause == CauseUnstored })
	if lead < 0 {
		lead = slices.IndexFunc(j.found, func(f Finding) bool { return f.Kind == recordLag && f.Cause == "" })
	}
	if lead < 0 {
		return
	}
	symptoms := []Kind{recordLag, BackupStale, "verify-old", "record-spooled", "daemon-none", "daemon-silent"}
	for i, f := range j.found {
		isJob := strings.HasPrefix(string(f.Cause), causeJob+"store-") || f.Cause == causeJob+"etcd"
		if isJob || f.Severity > Info && slices.Contains(symptoms, f.Kind) {
			j.found[i].Cause = CauseUnstored
		}
		if f.Kind == "daemon-none" && f.Severity > Info && j.found[lead].Kind == recordLag {
			j.found[lead].Next, j.found[lead].Commands = f.Next, f.Commands
		}
	}
}

// Unstored returns the finding that says that nothing is being stored, unless etcd itself is in worse
// trouble. A screen leads with it.
func Unstored(findings []Finding) (_ Finding, ok bool) {
	isWorse := func(f Finding) bool {
		return f.Severity == Critical && f.Cause != CauseUnstored && f.Kind != "slow-fsync"
	}
	i := slices.IndexFunc(findings, func(f Finding) bool {
		return f.Cause == CauseUnstored && (f.Kind == storeFails || f.Kind == recordLag)
	})
	if i < 0 || slices.ContainsFunc(findings, isWorse) {
		return Finding{}, false
	}
	return findings[i], true
}
