package putback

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

// A Journal says how far an unfinished run has come. It is also a document of its own, named after the typed
// command, so that this release and 0.4.0 can finish each other's runs.
type Journal struct {
	Began    time.Time       `json:"began"`
	Timeline object.Timeline `json:"timeline,omitzero"` // zero for a file, and beside LastRun.Snapshot
	Revision object.Revision `json:"revision"`
	// Compared and After are those of the Job.
	Compared int64  `json:"compared_revision"`
	After    []byte `json:"after,omitempty"`
}

// A LastRun is the last one that wrote a selection of keys. With it, the same command finishes an interrupted
// run, and does not undo a finished one. "The newest point" or "15 minutes ago" would otherwise mean another
// point by then.
type LastRun struct {
	Journal `json:"journal"`
	// Asked are the flags of the restore point, as they were typed.
	Asked     string            `json:"asked"`
	Snapshot  object.SnapshotID `json:"snapshot,omitempty"`
	Overwrite bool              `json:"overwrite"`
	// Ended is a revision that has all of the run's writes; 0 until it is finished.
	Ended int64 `json:"ended_revision,omitempty"`

	path, journalPath string
	saved             time.Time
}

// A Request is a command as it was typed.
type Request struct {
	Cluster uint64
	// Command is all of it. Selection is the part that selects keys, and Point the part that names the point.
	Command, Selection, Point string
	Overwrite                 bool
}

const (
	// journalLife is how long a run is remembered. Later, the same command is a new request.
	journalLife = 24 * time.Hour
	// journalBytes has room for a key of the largest request.
	journalBytes = 16 << 20
	savesApart   = time.Second
)

// OpenLastRun returns the last run on the keys of a request. Began is zero if there is none.
func OpenLastRun(dir string, q Request) (*LastRun, error) {
	pathOf := func(name string) string {
		return filepath.Join(dir, fmt.Sprintf("%016x-%.12x.json", q.Cluster, sha256.Sum256([]byte(name))))
	}
	none := LastRun{path: pathOf(q.Selection), journalPath: pathOf(q.Command)}
	j := none
	err := readDocument(j.path, &j)
	if err == nil && j.isExpired() {
		j = none
		j.Asked = q.Point
		j.Overwrite = q.Overwrite
		err = readDocument(j.journalPath, &j.Journal)
	}
	if j.isExpired() {
		j = none
	}
	return &j, err
}

func (j *Journal) isExpired() bool { return time.Since(j.Began) > journalLife }

// readDocument leaves the document unchanged if there is no file.
func readDocument[T Journal | LastRun](path string, into *T) error {
	data, err := rootdir.ReadFile(path, journalBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = json.Unmarshal(data, into)
	}
	if err != nil {
		return fmt.Errorf("read the journal %s: %w", path, err)
	}
	return nil
}

// Paths are those of its files.
func (j *LastRun) Paths() string { return j.path + " and " + j.journalPath }

// Describes reports whether it has a run on the cluster whose revision is now. A cluster that is behind the
// journal was restored since.
func (j *LastRun) Describes(now int64) bool {
	return !j.Began.IsZero() && max(j.Compared, j.Ended) <= now
}

// Begin replaces the run with a new one. compared is the cluster's revision.
func (j *LastRun) Begin(asked string, overwrite bool, compared int64) {
	*j = LastRun{
		Journal: Journal{Began: time.Now().UTC(), Compared: compared},
		Asked:   asked, Overwrite: overwrite, path: j.path, journalPath: j.journalPath,
	}
}

// Pin notes where a point was found. A snapshot that was asked for stays its base: others may be damaged.
func (j *LastRun) Pin(asked point.Point, l *point.Located) {
	j.Revision = l.Revision
	if asked.ID != "" {
		j.Snapshot = l.Snapshot.ID
	} else {
		j.Timeline = l.Timeline
	}
}

// Point returns the run's restore point, in a form that never moves.
func (j *LastRun) Point(without string) point.Point {
	return point.Point{ID: j.Snapshot, Timeline: j.Timeline, Revision: j.Revision, Without: without}
}

// IsUndoneBy reports whether a point lies after the run's own, and lacks some of its writes. Such a point can
// have the very mistake that the run has repaired.
func (j *LastRun) IsUndoneBy(l *point.Located) bool {
	sameHistory := j.Snapshot != "" || j.Timeline == l.Timeline
	return l.File.Name == "" && sameHistory && l.Revision > j.Revision &&
		(j.Ended == 0 || int64(l.Revision) < j.Ended)
}

// Save makes it durable. Without a run it has no file, and a finished run has no journal.
func (j *LastRun) Save() error {
	if j.Began.IsZero() {
		return errors.Join(removeDocument(j.journalPath), removeDocument(j.path))
	}
	data, err := json.Marshal(j)
	if err != nil {
		return err
	}
	j.saved = time.Now()
	return errors.Join(j.saveJournal(), atomicfile.Write(j.path, data, 0o600))
}

func (j *LastRun) saveJournal() error {
	if j.Ended > 0 {
		return removeDocument(j.journalPath)
	}
	data, err := json.Marshal(j.Journal)
	if err != nil {
		return err
	}
	return atomicfile.Write(j.journalPath, data, 0o600)
}

func removeDocument(path string) error {
	err := os.Remove(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// Advance notes the last key that was dealt with. It saves only now and then: a write that is repeated fails
// its condition.
func (j *LastRun) Advance(last []byte) error {
	j.After = last
	if time.Since(j.saved) < savesApart {
		return nil
	}
	return j.Save()
}

// Finish notes the end of the run, and removes the journals that have expired.
func (j *LastRun) Finish(ended int64) error {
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
