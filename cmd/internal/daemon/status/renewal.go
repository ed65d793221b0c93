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

// Renewals is a directory with the last result of `steward tls renew` for each cluster. Root writes it, and
// stewardd only reads it.
type Renewals string

// MachineRenewals is StateDirectory= of steward-renew.service.
const MachineRenewals Renewals = "/var/lib/steward-renew"

const (
	renewalOverdue  = 3 * time.Hour // the timer has missed two runs
	maxRenewalError = 400
)

type renewalResult struct {
	At      time.Time `json:"at"`
	Failing time.Time `json:"failing_since,omitzero"`
	Error   string    `json:"error,omitempty"`
}

func (d Renewals) fileOf(cluster string) string { return filepath.Join(string(d), cluster+".json") }

func (d Renewals) readResult(cluster string) (r renewalResult, err error) {
	text, err := rootdir.ReadNamed(d.fileOf(cluster), maxDocument)
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	return r, err
}

// Record stores the result of a run. failure is nil after a success, also if nothing was due.
func (d Renewals) Record(cluster string, failure error, now time.Time) error {
	r := renewalResult{At: now.UTC()}
	if failure != nil {
		text := term.Clean(failure.Error())
		r.Failing, r.Error = r.At, text[:min(len(text), maxRenewalError)]
		if last, _ := d.readResult(cluster); !last.Failing.IsZero() {
			r.Failing = last.Failing
		}
	}
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	//nolint:gosec // stewardd must enter it, whatever root's umask is
	if err := errors.Join(os.MkdirAll(string(d), 0o755), os.Chmod(string(d), 0o755)); err != nil {
		return err
	}
	return atomicfile.Write(d.fileOf(cluster), text, 0o644)
}

// Job returns the last result as a job of the daemon, which has expected results since a given time. A
// renewal that no longer runs is failing, too.
func (d Renewals) Job(cluster string, since, now time.Time) Job {
	r, err := d.readResult(cluster)
	if r.At.After(since) {
		since = r.At
	}
	switch {
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		r.Failing, r.Error = since, err.Error()
	case now.Sub(since) > renewalOverdue:
		r.Failing, r.Error = since, "steward-renew.service has not reported a result"
	case r.Failing.IsZero():
		return Job{Name: "renew", Succeeded: r.At}
	}
	return Job{Name: "renew", Failing: r.Failing.UTC(), Reason: "certificates", Error: r.Error}
}
