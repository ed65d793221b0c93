package keys

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/backup/point"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

// A Journal says how far an unfinished run has come.
type Journal struct {
	Began    time.Time       `json:"began"`
	Timeline object.Timeline `json:"timeline,omitzero"` // zero for a file, and beside LastPutBack.Snapshot
	Revision object.Revision `json:"revision"`
	// Compared and After are those of the PutBackJob.
	Compared int64  `json:"compared_revision"`
	After    []byte `json:"after,omitempty"`
}

// A LastPutBack is the last one that wrote a selection of keys. With it, the same command finishes an
// interrupted run, and does not undo a finished one. "The newest point" or "15 minutes ago" would otherwise
// mean another point by then.
type LastPutBack struct {
	Journal `json:"journal"`
	// Asked are the flags of the restore point, as they were typed.
	Asked     string            `json:"asked"`
	Snapshot  object.SnapshotID `json:"snapshot,omitempty"`
	Overwrite bool              `json:"overwrite"`
	// Ended is a revision that has all of the run's writes; 0 until it is finished.
	Ended int64 `json:"ended_revision,omitempty"`

	path  string
	saved time.Time
}

const (
	// journalLife is how long a run is remembered. Later, the same command is a new request.
	journalLife = 24 * time.Hour
	// journalBytes has room for a key of the largest request.
	journalBytes = 16 << 20
	savesApart   = time.Second
)

// OpenLastPutBack returns the last run on a selection of a cluster's keys. Began is zero if there is none.
func OpenLastPutBack(dir string, cluster uint64, selection string) (*LastPutBack, error) {
	path := filepath.Join(dir, fmt.Sprintf("%016x-%.12x.json", cluster, sha256.Sum256([]byte(selection))))
	j := &LastPutBack{path: path}
	data, err := rootdir.ReadFile(path, journalBytes)
	if err == nil {
		err = json.Unmarshal(data, j)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the journal %s: %w", path, err)
	}
	if time.Since(j.Began) > journalLife {
		*j = LastPutBack{path: path}
	}
	return j, nil
}

// Path is that of its file.
func (j *LastPutBack) Path() string { return j.path }

// Describes reports whether it has a run on the cluster whose revision is now. A cluster that is behind the
// journal was restored since.
func (j *LastPutBack) Describes(now int64) bool {
	return !j.Began.IsZero() && max(j.Compared, j.Ended) <= now
}

// Begin replaces the run with a new one. compared is the cluster's revision.
func (j *LastPutBack) Begin(asked string, overwrite bool, compared int64) {
	*j = LastPutBack{
		Journal: Journal{Began: time.Now().UTC(), Compared: compared},
		Asked:   asked, Overwrite: overwrite, path: j.path,
	}
}

// Pin notes where a point was found. A snapshot that was asked for stays its base: others may be damaged.
func (j *LastPutBack) Pin(asked point.Point, l *point.Located) {
	j.Revision = l.Revision
	if asked.ID != "" {
		j.Snapshot = l.Snapshot.ID
	} else {
		j.Timeline = l.Timeline
	}
}

// Point returns the run's restore point, in a form that never moves.
func (j *LastPutBack) Point(without string) point.Point {
	return point.Point{ID: j.Snapshot, Timeline: j.Timeline, Revision: j.Revision, Without: without}
}

// IsUndoneBy reports whether a point lies after the run's own, and lacks some of its writes. Such a point can
// have the very mistake that the run has repaired.
func (j *LastPutBack) IsUndoneBy(l *point.Located) bool {
	sameHistory := j.Snapshot != "" || j.Timeline == l.Timeline
	return l.File.Name == "" && sameHistory && l.Revision > j.Revision &&
		(j.Ended == 0 || int64(l.Revision) < j.Ended)
}

// Save makes it durable. Without a run it has no file.
func (j *LastPutBack) Save() error {
	if j.Began.IsZero() {
		if err := os.Remove(j.path); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	data, err := json.Marshal(j)
	if err != nil {
		return err
	}
	j.saved = time.Now()
	return atomicfile.Write(j.path, data, 0o600)
}

// Advance notes the last key that was dealt with. It saves only now and then: a write that is repeated fails
// its condition.
func (j *LastPutBack) Advance(last []byte) error {
	j.After = last
	if time.Since(j.saved) < savesApart {
		return nil
	}
	return j.Save()
}

// Finish notes the end of the run, and removes the journals that have expired.
func (j *LastPutBack) Finish(ended int64) error {
	dir := filepath.Dir(j.path)
	files, _ := os.ReadDir(dir) // an expired journal that stays does no harm
	for _, f := range files {
		info, err := f.Info()
		if err == nil && time.Since(info.ModTime()) > journalLife {
			_ = os.Remove(filepath.Join(dir, f.Name()))
		}
	}
	j.Ended = ended
	j.After = nil
	return j.Save()
}
