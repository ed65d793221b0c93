package local

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
	"etcd-steward/restore/datadir"
)

// marks are files in root's state directory. They keep what a running etcd does not show: that a kubelet
// has yet to be restarted, or Kubernetes to be checked.
type marks struct{ dir string }

const (
	changedMark = "changed" // the ID of the restore that is the change, or one of the kinds below
	strayMark   = "stray"   // empty; an etcd with other data has served this machine's API server
	planMark    = "plan"    // the ID of the restore that was planned here, or byRejoin; then its [request]
	leftMark    = "left"    // what that restore has left for the person
	emptyMark   = "empty"   // empty; the machine had no member, or no settings of steward
	addressMark = "address" // a newAddress
	taskMark    = "task"    // the [Step.Leave] of the change
	lostMark    = "lost"    // the host whose signing key this machine's has replaced; empty if unknown
	keysMark    = "keys"    // decrypt the point of a restore without a store, until Kubernetes is checked

	maxMark = 64 << 10
	// markAge ends the aftermath of an incident. A later run must not restart a kubelet for it.
	markAge = 24 * time.Hour
)

// The kinds of a change that is no restore.
const (
	byRejoin = "rejoin"
	byCard   = "card" // only steward's own settings were written
	byOther  = "other"
)

func marksOf(c *session.Session) marks { return marks{filepath.Join(c.StateDir(), "recover")} }

func (m marks) write(name, text string) error {
	dir, err := rootdir.MakeState(m.dir)
	if err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(dir, name), []byte(text), 0o600)
}

// read also reports whether there is such a mark.
func (m marks) read(name string) (string, bool) {
	dir, err := rootdir.OpenState(m.dir)
	if err != nil {
		return "", false
	}
	info, err := os.Lstat(filepath.Join(dir, name))
	if err != nil || time.Since(info.ModTime()) > markAge {
		return "", false
	}
	text, err := rootdir.ReadFile(filepath.Join(dir, name), maxMark)
	return string(text), err == nil
}

func (m marks) noteChange(by string) error { return m.write(changedMark, by) }

func (m marks) isRestore() bool {
	by, isChanged := m.read(changedMark)
	return isChanged && by != byRejoin && by != byCard && by != byOther
}

// A request is how a person has asked for a restore.
type request struct {
	Typed    string `json:"typed,omitempty"`
	Resolved string `json:"resolved,omitempty"`
	// File is that of --from-file, and Stamp tells whether it has been replaced since.
	File  string `json:"file,omitempty"`
	Stamp string `json:"stamp,omitempty"`
}

// stampOf returns "" for a file that is gone.
func stampOf(file string) string {
	info, err := os.Stat(datadir.DBPath(file))
	if err != nil {
		info, err = os.Stat(file)
	}
	if err != nil || file == "" {
		return ""
	}
	return fmt.Sprint(info.Size(), info.ModTime().UnixNano())
}

func (m marks) notePlan(id string, r request) error {
	if r.File != "" {
		r.File, _ = filepath.Abs(r.File) // without a stamp, the name alone counts
		r.Stamp = stampOf(r.File)
	}
	text, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return errors.Join(m.noteChange(id), m.write(planMark, id+"\n"+string(text)))
}

// plan returns no request if its file has other content by now.
func (m marks) plan() (id string, r request) {
	text, _ := m.read(planMark)
	id, text, _ = strings.Cut(text, "\n")
	if json.Unmarshal([]byte(text), &r) != nil { // release 0.6.0 has written only what was typed
		return id, request{Typed: text}
	}
	if stamp := stampOf(r.File); stamp != "" && stamp != r.Stamp {
		return id, request{}
	}
	return id, r
}

// forget removes the mark of the change last, so that an interruption leaves something to finish. The mark of
// the plan stays, so that a repeated command does not restore twice.
func (m marks) forget() error {
	all := []string{keysMark, leftMark, strayMark, emptyMark, addressMark, taskMark, lostMark, changedMark}
	for _, name := range all {
		err := os.Remove(filepath.Join(m.dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
