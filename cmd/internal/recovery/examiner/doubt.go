package examiner

import (
	"cmp"
	"context"
	"fmt"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/cmd/internal/health/diagnosis"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

// A Doubt is a sign on a master that its running cluster began in place of other data. The store's own signs
// are breaks in history, which package timeline finds.
type Doubt struct {
	// Cause is nil if there is no sign.
	Cause *host.Cause
	// Earlier are the directories with other data, the one with the highest revision first.
	Earlier []EarlierData
}

// A Suspect is a master's running etcd, with what could speak against its cluster.
type Suspect struct {
	Machine  *host.Machine
	Etcd     *host.Workload
	Founding Founding
	// History is nil if the store was not read.
	History *timeline.History
	// Remembered is the newest backup that this machine's stewardd has seen, and Store the place of that
	// backup.
	Remembered object.SnapshotID
	Store      string
	StateDir   string
}

// NewSuspect reads the beginning of an etcd's log, and the daemon's memory. e and h may be nil.
func NewSuspect(s *session.Session, m *host.Machine, e *host.Workload, h *timeline.History) Suspect {
	known := remembered(s)
	return Suspect{
		Machine: m, Etcd: e, Founding: FoundingOf(m, e), History: h, StateDir: s.StateDir(),
		Remembered: known.Newest.ID, Store: known.Store,
	}
}

// remembered is zero where no daemon has run, and for a user who may not read its state.
func remembered(s *session.Session) (known repo.Memory) {
	cluster, err := s.Cluster()
	if err == nil {
		known, _ = repo.LoadMemory(cluster.MemoryFile())
	}
	return known
}

// Doubt is the one rule for a running cluster. No client's write changes its result.
func (s Suspect) Doubt(ctx context.Context) (d Doubt) {
	founding, isStored := s.Founding, s.History != nil && s.History.Established()
	isAdopted := isStored && s.History.AcceptedAt().After(founding.At)
	if founding.At.IsZero() || isAdopted || founding.isAccepted(s.StateDir) {
		return d
	}
	if founding.IsYoung() {
		d = Earlier(ctx, s.Machine, s.Etcd, founding)
		d.Cause = cmp.Or(diagnosis.MissingMount(s.Machine, s.Etcd), d.Cause)
	}
	if !isStored && s.Remembered != "" && s.Remembered.Time().Before(founding.At) {
		d.Cause = cmp.Or(d.Cause, &host.Cause{
			Kind: host.OfEarlierData, Holds: true,
			Text: fmt.Sprintf("stewardd remembers the earlier backup %s of %s in %s", s.Remembered,
				term.Time(s.Remembered.Time()), s.Store),
			Remedy: []hint.Text{hint.F("to get that data back, repair or mount the store, then: {steward recover}")},
		})
	}
	return d
}
