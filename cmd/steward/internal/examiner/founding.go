package examiner

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/host"
	"etcd-steward/restore/survivor"
)

// youngFor is how long a mount or a directory counts against a cluster that began empty.
const youngFor = 7 * 24 * time.Hour

// A Founding is the beginning of an empty cluster. It is zero for a member that was restored, or has joined.
type Founding struct {
	At time.Time
	// Request is the ID of the cluster's first request, which tells it from another with the same cluster ID.
	Request uint64
}

// FoundingOf reads an etcd's log, whatever clients have written since. e may be nil.
func FoundingOf(m *host.Machine, e *host.Workload) Founding {
	if e == nil {
		return Founding{}
	}
	return readFounding(LogOf(m, e))
}

func readFounding(member, wal string) Founding {
	// etcd changes the directory "member" only at its first start.
	info, err := os.Stat(member)
	request, isFounder := survivor.FirstRequest(wal)
	if err != nil || !isFounder {
		return Founding{}
	}
	f := Founding{At: info.ModTime().UTC(), Request: request}
	// A copy of the data has a later date.
	if started := timeOfRequest(request, f.At); request != 0 && started.Before(f.At) {
		f.At = started
	}
	return f
}

// timeOfRequest returns when the etcd started that has made a request. Above its lowest byte, the ID has the
// lowest 40 bits of that time in milliseconds, which repeat after 35 years. So the time near another is
// meant.
func timeOfRequest(id uint64, near time.Time) time.Time {
	const counterBits, otherBits = 8, 64 - 40
	ahead := int64(id>>counterBits-uint64(near.UnixMilli())) << otherBits >> otherBits
	return time.UnixMilli(near.UnixMilli() + ahead).UTC()
}

// IsYoung reports whether the cluster began empty within the last week.
func (f Founding) IsYoung() bool { return !f.At.IsZero() && time.Since(f.At) < youngFor }

// An acceptance is a person's word that a cluster which began empty is the right one.
type acceptance struct {
	At time.Time `json:"at"`
}

func (f Founding) acceptanceFile(stateDir string) (dir, name string) {
	return filepath.Join(stateDir, "accepted"), fmt.Sprintf("%016x.json", f.Request)
}

// Accept ends all doubt about the cluster on this master. It does nothing for one that did not begin empty.
func (f Founding) Accept(stateDir string) error {
	if f.Request == 0 {
		return nil
	}
	dir, name := f.acceptanceFile(stateDir)
	return atomicfile.WriteState(dir, name, acceptance{At: time.Now().UTC()})
}

// isAccepted is false also if the note cannot be read.
func (f Founding) isAccepted(stateDir string) bool {
	_, err := atomicfile.ReadState[acceptance](f.acceptanceFile(stateDir))
	return err == nil
}
