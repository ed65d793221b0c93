package coord

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// Bounds of a drill's report.
const (
	maxPhases       = 16
	maxDrillText    = 400
	maxDrillSeconds = 7 * 24 * 60 * 60
	maxDrillCount   = 1 << 50
)

// A Drill is the report of one rehearsed restore. Its texts have no control characters.
type Drill struct {
	At      time.Time `json:"at"` // its end, by the clock of Host
	Host    string    `json:"host"`
	OK      bool      `json:"ok"`
	Problem string    `json:"problem,omitempty"` // why not OK
	Seconds float64   `json:"seconds"`           // the whole drill
	// RestoreSeconds is the part that a real restore takes too: from the first byte until etcd answered.
	RestoreSeconds float64      `json:"restore_seconds,omitempty"`
	Phases         []DrillPhase `json:"phases,omitempty"`

	// The restore point; zero if the drill failed to locate one.
	Timeline object.Timeline   `json:"timeline,omitzero"`
	Revision object.Revision   `json:"revision,omitempty"`
	Snapshot object.SnapshotID `json:"snapshot,omitempty"`
	Segments int               `json:"segments,omitempty"`
	// Named reports that a person has named the point, so it may not be the newest.
	Named bool `json:"point_named,omitempty"`

	Bytes int64 `json:"bytes,omitempty"` // of the database
	Keys  int64 `json:"keys,omitempty"`  // read back from etcd
	// Objects is how many a Kubernetes API server has served, Skipped how many it could not be asked for.
	Objects int64 `json:"objects,omitempty"`
	Skipped int64 `json:"objects_skipped,omitempty"`
	// NoAPI is why the Kubernetes API was not rehearsed.
	NoAPI string `json:"api_not_rehearsed,omitempty"`
}

// A DrillPhase is one part of a drill. In a drill that failed, the last one has failed.
type DrillPhase struct {
	Name    string  `json:"name"` // a lower-case word
	Seconds float64 `json:"seconds"`
}

func (d Drill) endedAt() time.Time { return d.At }
func (d Drill) succeeded() bool    { return d.OK }

func (d Drill) withHost(host string) Drill {
	d.Host = host
	return d
}

func (d Drill) isPlausible() bool {
	isSeconds := func(s float64) bool { return s >= 0 && s <= maxDrillSeconds }
	counts := []int64{int64(d.Revision), int64(d.Segments), d.Bytes, d.Keys, d.Objects, d.Skipped}
	_, badID := object.ParseSnapshotID(string(d.Snapshot))
	return d.At.Unix() > 0 && trust.ValidateHost(d.Host) == nil && d.OK == (d.Problem == "") &&
		(badID == nil || d.Snapshot == "" && !d.OK) &&
		d.Problem == boundedText(d.Problem) && d.NoAPI == boundedText(d.NoAPI) &&
		isSeconds(d.Seconds) && isSeconds(d.RestoreSeconds) &&
		slices.Min(counts) >= 0 && slices.Max(counts) <= maxDrillCount && len(d.Phases) <= maxPhases &&
		!slices.ContainsFunc(d.Phases, func(p DrillPhase) bool {
			return !wordForm.MatchString(p.Name) || !isSeconds(p.Seconds)
		})
}

// boundedText returns a text as one short line of printable characters.
func boundedText(s string) string {
	s = strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return ' '
	}, strings.ToValidUTF8(s, "?"))
	if len(s) > maxDrillText {
		s = strings.ToValidUTF8(s[:maxDrillText-len("...")], "") + "..."
	}
	return s
}

func (m Marks) drills() history[Drill] {
	return history[Drill]{m.docs, object.CoordinationPrefix + "drills/", "drills"}
}

// PutDrill adds a report to the history of this machine's key, which keeps the latest 30.
func (m Marks) PutDrill(ctx context.Context, d Drill) error {
	d.At, d.Problem, d.NoAPI = d.At.UTC(), boundedText(d.Problem), boundedText(d.NoAPI)
	d.Seconds, d.RestoreSeconds = milliseconds(d.Seconds), milliseconds(d.RestoreSeconds)
	d.Phases = slices.Clone(d.Phases)
	for i := range d.Phases {
		d.Phases[i].Seconds = milliseconds(d.Phases[i].Seconds)
	}
	if err := m.drills().add(ctx, d); err != nil {
		return fmt.Errorf("record the drill: %w", err)
	}
	return nil
}

// Drills returns the reports of up to 16 machines, newest first. It ignores those that are damaged, dated
// after the store received them, or not signed by a key whose verifications count.
func (m Marks) Drills(ctx context.Context) ([]Drill, error) { return m.drills().read(ctx) }

// LastProvenDrill returns the newest successful one of the reports that Drills returned.
func LastProvenDrill(drills []Drill) (Drill, bool) {
	if i := slices.IndexFunc(drills, Drill.succeeded); i >= 0 {
		return drills[i], true
	}
	return Drill{}, false
}

// StandingDrillFailure returns the newest failure among the reports that Drills returned, unless a later drill has
// succeeded with the same restore point or a newer one. An older point that works does not make up for it.
func StandingDrillFailure(drills []Drill) (Drill, bool) {
	for i, d := range drills {
		if !d.OK && !slices.ContainsFunc(drills[:i], d.isCuredBy) {
			return d, true
		}
	}
	return Drill{}, false
}

func (d Drill) isCuredBy(later Drill) bool {
	switch {
	case !later.OK:
		return false
	case d.Snapshot == "": // the point is unknown, but existed when the drill ended
		return !later.Named || later.Snapshot.Time().After(d.At)
	case later.Snapshot == d.Snapshot: // the damage may be in the change log
		return later.Revision >= d.Revision
	}
	return later.Snapshot > d.Snapshot
}
