package local

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

// marks are files in root's state directory. They keep what a running etcd does not show: that a kubelet
// has yet to be restarted, or Kubernetes to be checked.
type marks struct{ dir string }

const (
	changedMark = "changed" // empty
	joinedMark  = "joined"  // empty; the change was no restore
	strayMark   = "stray"   // empty; an etcd with other data has served this machine's API server
	planMark    = "plan"    // the ID of the restore that was planned here, and in a second line its point
	leftMark    = "left"    // what that restore has left for the person
	emptyMark   = "empty"   // empty; the machine had no member
	addressMark = "address" // a newAddress

	maxMark = 64 << 10
	// markAge ends the aftermath of an incident. A later run must not restart a kubelet for it.
	markAge = 24 * time.Hour
)

func marksOf(c *command.Call) marks { return marks{filepath.Join(c.StateDir(), "recover")} }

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

func (m marks) noteChange() error { return m.write(changedMark, "") }

func (m marks) notePlan(id, point string) error {
	return errors.Join(m.noteChange(), m.write(planMark, id+"\n"+point))
}

func (m marks) plan() (id, point string) {
	text, _ := m.read(planMark)
	id, point, _ = strings.Cut(text, "\n")
	return id, point
}

func (m marks) leave(tasks string) error { return m.write(leftMark, tasks) }

// forget removes the mark of the change last, so that an interruption leaves something to finish.
func (m marks) forget() error {
	all := []string{leftMark, planMark, joinedMark, strayMark, emptyMark, addressMark, changedMark}
	for _, name := range all {
		err := os.Remove(filepath.Join(m.dir, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
