package survivor

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/disk"
	"etcd-steward/internal/input"
)

// A journal exists from the moment at which the copy is complete until etcd is started without the flag.
type journal struct {
	Tag     string           `json:"tag"`
	Cluster object.ClusterID `json:"cluster_id"`
	Index   uint64           `json:"last_index"`
	// Forced means that the copy is in place, and that etcd may have been started with the flag.
	Forced bool     `json:"forced"`
	Kept   []string `json:"kept"`
}

func (p *InPlace) journalPath() string {
	return filepath.Join(p.State, "in-place-"+url.PathEscape(p.Etcd.Name)+".json")
}

// Interrupted reports whether Run resumes an earlier run.
func (p *InPlace) Interrupted() (bool, error) {
	j, err := p.readJournal()
	return j != nil, err
}

// readJournal returns nil if there is nothing to resume. An etcd that is neither held nor forced may have run
// for months since: the copy and the kept settings are stale then.
func (p *InPlace) readJournal() (*journal, error) {
	text, err := input.ReadFile(p.journalPath(), input.MaxFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	j := &journal{}
	if err == nil {
		err = json.Unmarshal(text, j)
	}
	if err != nil {
		return nil, fmt.Errorf("read the journal %s: %w", p.journalPath(), err)
	}
	next, err := disk.SuccessorPath(p.Source.Path, j.Tag)
	if err != nil {
		return nil, err
	}
	if !j.Forced && disk.Exists(filesOf(next, "").db) && disk.Exists(filesOf(p.Source.Path, "").db) {
		return nil, nil // nothing was renamed yet, and a new copy cannot be stale
	}
	if p.Etcd.Held || j.Forced && p.Etcd.Value("force-new-cluster") != "" {
		return j, nil
	}
	return nil, nil
}

func (p *InPlace) writeJournal(j *journal) error {
	text, err := json.Marshal(j)
	if err != nil {
		return err
	}
	return atomicfile.Write(p.journalPath(), text, 0o600)
}

func (p *InPlace) removeJournal() error {
	if err := os.Remove(p.journalPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return atomicfile.SyncDir(p.State)
}

func (p *InPlace) lockJournal() (*os.File, error) {
	dir, err := os.Open(p.State)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = dir.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fail.Refused(errors.New("another steward is forcing etcd here"), "wait for it to end")
		}
		return nil, fmt.Errorf("lock %s: %w", p.State, err)
	}
	return dir, nil
}
