package pod

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// A request is what a person has agreed to in `steward recover`. Only the next start can do it: a container
// ends with its etcd, and with every command in it.
type request struct {
	At     time.Time       `json:"at"`
	Action recovery.Action `json:"action"`
	Gone   []string        `json:"gone,omitempty"`
	Wiped  []string        `json:"wiped,omitempty"`
	Use    string          `json:"use,omitempty"`
	point  requestedPoint
}

// A requestedPoint has the flags that choose a restore point, or accept its users. Text describes the point
// if it is an earlier one.
type requestedPoint struct {
	Text  string   `json:"text"`
	Flags []string `json:"flags"`
}

// An origin is what a member restores.
type origin struct {
	restores.Point
	// store is that of another cluster, which is cloned.
	store string
	// consent has what the person has accepted about the point.
	consent session.Flags
}

// parse reads the stored form of a point, which is that of release 0.7.0: a start can be of another release
// than the request.
func (p requestedPoint) parse() (o origin, _ error) {
	var id, revision string
	set := flag.NewFlagSet("", flag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.StringVar(&id, "id", "", "")
	set.StringVar(&revision, "to-revision", "", "")
	set.TextVar(&o.At.Time, "to-time", time.Time{}, "")
	set.StringVar(&o.consent.AllowUnsigned, "allow-unsigned", "", "")
	set.BoolVar(&o.consent.IgnoreUnverified, "ignore-unverified", false, "")
	set.BoolVar(&o.consent.OlderUsers, session.AcceptUsersFlag[2:], false, "")
	set.BoolVar(&o.consent.Deletions, session.AcceptDeletionsFlag[2:], false, "")
	err := set.Parse(p.Flags)
	if err == nil {
		o.At.ID, o.At.Revision, err = source.ParseName(id, revision)
	}
	if err != nil {
		return o, fmt.Errorf("read the request of steward recover: %w", err)
	}
	o.IsNamed = id+revision != ""
	return o, nil
}

// A pointRequest is a request as it is stored.
type pointRequest struct {
	Request request        `json:"request"`
	Point   requestedPoint `json:"point"`
}

// requestAge is more than a kubelet's longest pause before a restart. A later incident needs a new answer.
const requestAge = 15 * time.Minute

// requestFile is where 0.7.0 leaves a request without a point.
func (e *etcd) requestFile() string { return filepath.Join(e.own(), "request.json") }

func (e *etcd) pointFile() string { return filepath.Join(e.own(), "request-point.json") }

// readRequest returns nil if there is none that still counts.
func (e *etcd) readRequest() *request {
	var both pointRequest
	if readDocument(e.pointFile(), &both) && both.Request.counts() {
		both.Request.point = both.Point
		return &both.Request
	}
	var plain request
	if readDocument(e.requestFile(), &plain) && plain.counts() {
		return &plain
	}
	return nil
}

func (r *request) counts() bool { return time.Since(r.At).Abs() <= requestAge }

// readDocument reports whether a file could be read.
func readDocument[T request | pointRequest](path string, to *T) bool {
	text, err := input.ReadFile(path, maxAnswer)
	return err == nil && json.Unmarshal(text, to) == nil
}

// writeRequest replaces any earlier request.
func (e *etcd) writeRequest(r request) error {
	if err := e.dropRequest(); err != nil {
		return err
	}
	return writeDocument(e.pointFile(), pointRequest{r, r.point})
}

func (e *etcd) dropRequest() error {
	for _, file := range []string{e.requestFile(), e.pointFile()} {
		if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// A request may not apply for a moment, as during an election. A recorder stores its last changes late.
const (
	requestGrace = 30 * time.Second
	lastFlush    = 30 * time.Second
)

// choose returns the step that the person has agreed to if it is still the right one, and else the
// unattended. A request that no longer applies is dropped, so that the person can make another.
func (m *member) choose(p recovery.Pod, r *request) (recovery.Choice, error) {
	unattended := recovery.AtStart(p)
	if r == nil {
		m.requestApplied = time.Time{}
		return unattended, nil
	}
	c := recovery.InPod(p, recovery.Wishes{Gone: r.Gone, Wiped: r.Wiped, Use: r.Use, Point: r.point.Text})
	isOvertaken := c.Wait == recovery.WaitRecording && p.Store.AsOf.After(r.At.Add(lastFlush))
	if m.requestApplied.IsZero() || c.Action == r.Action {
		m.requestApplied = time.Now()
	}
	switch {
	case isOvertaken:
		c.Found = "A cluster still stores backups."
	case c.Action == r.Action && c.Wait != "":
		return recovery.Choice{Order: recovery.Order{Action: recovery.Refuse}, Found: "Not yet: " + c.Does}, nil
	case c.Action == r.Action:
		return c, nil
	case unattended.Action != recovery.Start && time.Since(m.requestApplied) < requestGrace:
		return unattended, nil
	}
	m.Note("steward: what steward recover has asked for no longer applies: %s", term.Clean(c.Found))
	return unattended, m.etcd.dropRequest()
}
