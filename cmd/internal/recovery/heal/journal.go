package heal

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/rootdir"
)

// A journal is what root remembers of one cluster's member. Nobody else can write it, so it can say whom to
// trust.
type journal struct {
	// These are of the time when the member last worked. Mount is the mount point of its data.
	Cluster   string     `json:"cluster_id,omitempty"`
	Endpoints []endpoint `json:"endpoints,omitempty"`
	Mount     string     `json:"mount,omitempty"`
	// Begun is nil unless a healing is under way.
	Begun *healing `json:"begun,omitempty"`
	// Looked is when the disk was last read, since the member did not work.
	Looked time.Time `json:"looked,omitzero"`
	// Healings are the beginnings of the last ones.
	Healings []time.Time `json:"healings,omitempty"`

	file  string
	saved string
}

type endpoint struct {
	Member string `json:"member"`
	URL    string `json:"url"`
}

// A healing has what it takes to give the same order again.
type healing struct {
	Cause     string   `json:"cause"`
	Name      string   `json:"name"`
	PeerURL   string   `json:"peer_url"`
	Replaces  string   `json:"replaces"`
	Endpoints []string `json:"endpoints"`
	StopFirst bool     `json:"stop_first"`
	SetAside  bool     `json:"set_aside"`
}

// order returns the zero value if h is nil.
func (h *healing) order() recovery.Order {
	if h == nil {
		return recovery.Order{}
	}
	return recovery.Order{
		Action: recovery.Rejoin, Member: recovery.Member{Name: h.Name, PeerURL: h.PeerURL, ID: h.Replaces},
		Endpoints: h.Endpoints, StopFirst: h.StopFirst, SetAside: h.SetAside,
	}
}

func (j *journal) known() recovery.Side {
	side := recovery.Side{Cluster: j.Cluster}
	for _, e := range j.Endpoints {
		side.Members = append(side.Members, recovery.Member{Name: e.Member, Endpoint: e.URL})
	}
	return side
}

func (j *journal) urls() (all []string) {
	for _, e := range j.Endpoints {
		all = append(all, e.URL)
	}
	return all
}

const maxJournal = 1 << 20

// openJournal also keeps a second pass out until release is called.
func openJournal(stateDir, cluster string) (j *journal, release func(), _ error) {
	dir, err := rootdir.MakeState(filepath.Join(stateDir, "heal", cluster))
	if err != nil {
		return nil, nil, err
	}
	lock, err := os.Open(dir)
	if err != nil {
		return nil, nil, err
	}
	release = func() { _ = lock.Close() }                                // it was only read
	err = syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) //nolint:gosec // a descriptor
	if err != nil {
		release()
		return nil, nil, fail.Refused(errors.New("another process is looking at this member"),
			hint.F("{journalctl -u steward-heal}"))
	}
	j, err = readJournal(stateDir, cluster)
	if err != nil {
		release()
	}
	return j, release, err
}

func readJournal(stateDir, cluster string) (*journal, error) {
	j := &journal{file: filepath.Join(stateDir, "heal", cluster, "journal.json")}
	text, err := rootdir.ReadFile(j.file, maxJournal)
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	}
	if err == nil {
		err = json.Unmarshal(text, j)
	}
	if err != nil {
		return nil, fail.Hint(fmt.Errorf("read %s: %w", j.file, err), hint.F("{mv %s %[1]s.damaged}", j.file))
	}
	j.saved = string(text)
	return j, nil
}

// save writes only what has changed.
func (j *journal) save() error {
	text, err := json.Marshal(j)
	if err != nil || string(text) == j.saved {
		return err
	}
	j.saved = string(text)
	return atomicfile.Write(j.file, text, 0o600)
}

// recent returns the healings of the last day. One in the future was before the clock was set back.
func (j *journal) recent(now time.Time) []time.Time {
	isOld := func(at time.Time) bool { return now.Sub(at).Abs() > 24*time.Hour }
	return slices.DeleteFunc(slices.Clone(j.Healings), isOld)
}

// begin counts a healing once, however often it is continued.
func (j *journal) begin(c recovery.Choice, now time.Time) error {
	cause := c.Found
	if j.Begun == nil {
		j.Healings = append(j.recent(now), now.UTC())
	} else {
		cause = j.Begun.Cause
	}
	j.Begun = &healing{
		Cause: cause, Name: c.Member.Name, PeerURL: c.Member.PeerURL, Replaces: c.Member.ID,
		Endpoints: c.Endpoints, StopFirst: c.StopFirst, SetAside: c.SetAside,
	}
	return j.save()
}
