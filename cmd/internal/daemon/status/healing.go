package status

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
	"etcd-steward/internal/term"
)

// Healings is a directory with the last result of `steward member heal` for each cluster. Root writes it, and
// stewardd only reads it.
type Healings string

// MachineHealings is where steward-heal.service leaves them.
const MachineHealings Healings = "/var/lib/steward-heal"

const (
	// healingSign is how often an unchanged result is written again, and healingOverdue when one is missed.
	healingSign    = 10 * time.Minute
	healingOverdue = time.Hour
	// healingGrace keeps a restart of etcd from counting as a failure.
	healingGrace = time.Minute
	// healingLongest ends a healing whose process was killed. healingSettles lets the daemon survey the
	// members and read the store again.
	healingLongest = 15 * time.Minute
	healingSettles = 2 * time.Minute
)

// A Healing is the state of one cluster's member.
type Healing struct {
	At time.Time `json:"at"`
	// Waiting is since when the member has not worked, and Reason why it is not healed.
	Waiting time.Time `json:"waiting_since,omitzero"`
	Reason  string    `json:"reason,omitempty"`
	// Healed is when it was last healed, and Cause what had happened to it.
	Healed time.Time `json:"healed,omitzero"`
	Cause  string    `json:"cause,omitempty"`
	// Began is when the member began to join again. It is zero once that has a result.
	Began time.Time `json:"began,omitzero"`
}

// IsUnderWay reports whether the member is being healed, or was a moment ago.
func (h Healing) IsUnderWay(now time.Time) bool {
	return now.Sub(h.Began).Abs() < healingLongest || now.Sub(h.Healed).Abs() < healingSettles
}

func (d Healings) fileOf(cluster string) string { return filepath.Join(string(d), cluster+".json") }

// Read returns the zero value if there is no result yet.
func (d Healings) Read(cluster string) (h Healing, _ error) {
	text, err := rootdir.ReadNamed(d.fileOf(cluster), maxDocument)
	if errors.Is(err, fs.ErrNotExist) {
		return h, nil
	}
	if err != nil {
		return h, err
	}
	err = json.Unmarshal(text, &h)
	return h, err
}

// Begin stores that the member is about to join again.
func (d Healings) Begin(cluster string, now time.Time) error {
	h, _ := d.Read(cluster) // a damaged file is replaced
	h.Began = now.UTC()
	return d.write(cluster, h)
}

// Record stores why the member is not healed, which is "" if it works. cause is "" unless it has just been.
func (d Healings) Record(cluster, reason, cause string, now time.Time) error {
	last, _ := d.Read(cluster) // a damaged file is replaced
	h := last
	h.Reason, h.Began = shorten(reason), time.Time{}
	switch {
	case reason == "":
		h.Waiting = time.Time{}
	case h.Waiting.IsZero():
		h.Waiting = now.UTC()
	}
	if cause != "" {
		h.Healed = now.UTC()
		h.Cause = shorten(cause)
	}
	if h == last && now.Sub(last.At).Abs() < healingSign {
		return nil
	}
	h.At = now.UTC()
	return d.write(cluster, h)
}

func (d Healings) write(cluster string, h Healing) error {
	text, err := json.Marshal(h)
	//nolint:gosec // stewardd must enter it, whatever root's umask is
	err = errors.Join(err, os.MkdirAll(string(d), 0o755), os.Chmod(string(d), 0o755))
	if err != nil {
		return err
	}
	return atomicfile.Write(d.fileOf(cluster), text, 0o644)
}

func shorten(text string) string {
	text = term.Clean(text)
	return text[:min(len(text), maxRenewalError)]
}

// Job returns the last result as a job of the daemon, which has expected results since a given time.
func (d Healings) Job(cluster string, since, now time.Time) Job {
	h, err := d.Read(cluster)
	if h.At.After(since) {
		since = h.At
	}
	failing := Job{Name: "heal", Failing: since.UTC(), Reason: "member"}
	switch {
	case err != nil:
		failing.Error = err.Error()
	case now.Sub(since) > healingOverdue:
		failing.Error = "steward-heal.service has not reported a result"
	case h.Waiting.IsZero() || now.Sub(h.Waiting) < healingGrace:
		return Job{Name: "heal", Succeeded: h.At}
	default:
		failing.Failing = h.Waiting
		failing.Error = h.Reason
	}
	return failing
}
