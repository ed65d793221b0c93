package health

import (
	"cmp"
	"time"

	"etcd-steward/internal/hint"
)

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
