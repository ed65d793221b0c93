package pod

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// A request is what a person has agreed to in `steward recover`. Only the next start can do it: a container
// ends with its etcd, and with every command in it.
type request struct {
	At     time.Time       `json:"at"`
	Action incident.Action `json:"action"`
	Gone   []string        `json:"gone,omitempty"`
	Wiped  []string        `json:"wiped,omitempty"`
	Use    string          `json:"use,omitempty"`
}

// requestAge is more than a kubelet's longest pause before a restart. A later incident needs a new answer.
const requestAge = 15 * time.Minute

func (e *etcd) requestFile() string { return filepath.Join(e.own(), "request.json") }

// readRequest returns nil if there is none that still counts.
func (e *etcd) readRequest() *request {
	var r request
	text, err := input.ReadFile(e.requestFile(), maxAnswer)
	if err != nil || json.Unmarshal(text, &r) != nil || time.Since(r.At).Abs() > requestAge {
		return nil
	}
	return &r
}

func (e *etcd) writeRequest(r request) error {
	text, err := json.Marshal(r)
	if err == nil {
		err = os.MkdirAll(e.own(), 0o700)
	}
	if err != nil {
		return err
	}
	return atomicfile.Write(e.requestFile(), text, 0o600)
}

func (e *etcd) dropRequest() error {
	err := os.Remove(e.requestFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// choose returns the step that the person has agreed to if it is still the right one, and else the
// unattended.
func (m *member) choose(p incident.Pod, r *request) incident.Choice {
	unattended := incident.AtStart(p)
	if r == nil {
		return unattended
	}
	c := incident.InPod(p, incident.Wishes{Gone: r.Gone, Wiped: r.Wiped, Use: r.Use})
	if c.Action == r.Action {
		return c
	}
	if unattended.Action == incident.Start {
		m.Note("steward: what steward recover has asked for no longer applies: %s", term.Clean(c.Found))
	}
	return unattended
}
