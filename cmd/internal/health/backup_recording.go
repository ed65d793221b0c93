package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/internal/hint"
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
