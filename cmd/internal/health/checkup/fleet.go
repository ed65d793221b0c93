package checkup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/health"
)

// FleetState is the verdict on a cluster.
type FleetState string

// The states, from the worst to the best.
const (
	FleetCritical FleetState = "critical"
	FleetUnknown  FleetState = "unknown" // the repository could not be read completely
	FleetWarning  FleetState = "warning"
	FleetUnpinned FleetState = "unpinned" // no problem is known, but this machine cannot tell who wrote the repository
	FleetOK       FleetState = "ok"
)

// FleetStates returns all states, the worst first.
func FleetStates() []FleetState {
	return []FleetState{FleetCritical, FleetUnknown, FleetWarning, FleetUnpinned, FleetOK}
}

// Wanting reports whether a cluster in this state needs attention.
func (s FleetState) Wanting() bool { return s != FleetOK && s != FleetUnpinned }

// A FleetRow is the state of one cluster. Its texts come from the store: clean them before showing them.
type FleetRow struct {
	// Cluster is the repository's directory below the store; its last element is the cluster's name.
	Cluster string     `json:"cluster"`
	State   FleetState `json:"state"`
	// Backup is the newest proven backup that counts; nil if there is none.
	Backup *FleetBackup `json:"backup,omitempty"`
	// Verified is the last verification of the newest backup that has one.
	Verified *coord.Verification `json:"verified,omitempty"`
	// Recorded is the time until which every change is in the store; zero without a change log.
	Recorded         time.Time       `json:"recorded_through,omitzero"`
	RecordedRevision object.Revision `json:"recorded_revision,omitempty"`
	// WindowFrom and WindowUntil bound the newest range in which any moment can be restored.
	WindowFrom  time.Time `json:"window_from,omitzero"`
	WindowUntil time.Time `json:"window_until,omitzero"`
	// Drill is the last drill, or a failed one that no later drill has made up for.
	Drill *coord.Drill `json:"drill,omitempty"`
	// Daemons are the hosts that have published their findings in the last three hours.
	Daemons  []string       `json:"daemons"`
	Findings []FleetFinding `json:"findings"` // the worst first
	// Pinned reports that only objects count that a key pinned on this machine has signed.
	Pinned  bool  `json:"pinned"`
	Objects int   `json:"objects"`
	Bytes   int64 `json:"bytes"`
}

// A FleetBackup is a snapshot whose manifest and data are in the store, and that no verification found
// damaged.
type FleetBackup struct {
	ID       object.SnapshotID `json:"id"`
	Time     time.Time         `json:"time"`
	Revision object.Revision   `json:"revision"`
	Signed   trust.Verdict     `json:"signed"`

	Confirmation object.Confirmation `json:"-"`
}

// A FleetFinding is a problem of a cluster.
type FleetFinding struct {
	Severity health.Severity `json:"severity"`
	Kind     string          `json:"kind"`
	Member   string          `json:"member,omitempty"`
	Text     string          `json:"text"`
	// Host has published it; "" if it follows from the repository.
	Host string `json:"host,omitempty"`
}

// FleetOptions choose what ReadFleet reads.
type FleetOptions struct {
	Store store.Store
	// Trust returns a new policy at each call: the list of allowed signers of one cluster must not apply to
	// another. It is called concurrently.
	Trust func() (*trust.Policy, error)
	// Expected are clusters that get a row even if the store has nothing of them.
	Expected []string
	// Only restricts the rows to clusters with this name, if set.
	Only string
	// Progress receives the number of directories that were read, and of those known so far. It may be nil.
	Progress func(done, total int)

	limit time.Duration // replaces fleetClusterLimit in tests
}

const (
	// fleetReaders is how many clusters are read at once, and how many idle connections a store keeps.
	fleetReaders = 16
	// fleetClusterLimit bounds the time for one cluster.
	fleetClusterLimit = 2 * time.Minute
	// maxFleetDepth is how many directories a repository may lie below the store, its own included.
	maxFleetDepth = 3
	// maxFleetDirectories bounds the entries of a directory, and the directories of one depth.
	maxFleetDirectories = 20_000
)

// ReadFleet returns a row for every cluster in a store, the worst first. It fails only if the top of the
// store cannot be listed, or if ctx is canceled. After the deadline of ctx, the remaining clusters are
// FleetUnknown.
func ReadFleet(ctx context.Context, o FleetOptions) ([]FleetRow, error) {
	if _, err := o.Trust(); err != nil {
		return nil, err
	}
	level, err := directories(ctx, o.Store, "", maxFleetDirectories)
	if err != nil {
		return nil, fmt.Errorf("list the clusters in %s: %w", o.Store, err)
	}
	rows, done := []FleetRow{}, 0
	for depth := 1; len(level) > 0; depth++ {
		found := o.visitAll(ctx, level, done, depth < maxFleetDepth)
		if errors.Is(ctx.Err(), context.Canceled) {
			return nil, ctx.Err()
		}
		done, level = done+len(level), nil
		// The largest directories come last, so that they cannot displace the others.
		slices.SortStableFunc(found, func(a, b visitedDirectory) int { return len(a.inside) - len(b.inside) })
		for _, v := range found {
			switch {
			case v.row != nil:
				rows = append(rows, *v.row)
			case len(level)+len(v.inside) > maxFleetDirectories:
				rows = append(rows, *unreadableRow(v.dir, errors.New("too many directories")))
			default:
				level = append(level, v.inside...)
			}
		}
	}
	if len(rows) == 0 {
		rows = o.readItself(ctx)
	}
	rows = o.withMissing(rows)
	slices.SortFunc(rows, compareRows)
	return rows, nil
}

// readItself returns the row of a store whose URL is that of one repository.
func (o *FleetOptions) readItself(ctx context.Context) []FleetRow {
	name := path.Base(o.Store.String())
	parent, _ := repo.ParentStore(ctx, o.Store, name) // nil for any other store
	if parent == nil || !o.wants(name) {
		return []FleetRow{}
	}
	above := *o
	above.Store = parent
	found := above.visitWithin(ctx, name, false)
	if found.row == nil {
		return []FleetRow{}
	}
	return []FleetRow{*found.row}
}

// visitAll visits directories concurrently; done is how many were visited before.
func (o *FleetOptions) visitAll(ctx context.Context, dirs []string, done int, descend bool,
) []visitedDirectory {
	found, total := make([]visitedDirectory, len(dirs)), done+len(dirs)
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, fleetReaders)
	for i, dir := range dirs {
		slots <- struct{}{}
		wg.Go(func() {
			found[i] = o.visitWithin(ctx, dir, descend)
			<-slots
			mu.Lock()
			defer mu.Unlock()
			if done++; o.Progress != nil {
				o.Progress(done, total)
			}
		})
	}
	wg.Wait()
	return found
}

// visitWithin is visit within a time limit. A network file system can hang in the kernel, which ignores
// contexts.
func (o *FleetOptions) visitWithin(ctx context.Context, dir string, descend bool) visitedDirectory {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(o.limit, fleetClusterLimit))
	defer cancel()
	answer := make(chan visitedDirectory, 1)
	if ctx.Err() == nil {
		go func() { answer <- o.visit(ctx, dir, descend) }()
	}
	select {
	case v := <-answer:
		return v
	case <-ctx.Done():
		return visitedDirectory{dir: dir, row: unreadableRow(dir, errors.New("no answer in time"))}
	}
}

// wants reports whether the cluster in a directory is asked for.
func (o *FleetOptions) wants(dir string) bool {
	return o.Only == "" || o.Only == path.Base(dir)
}

// withMissing adds the expected clusters of which the store has nothing.
func (o *FleetOptions) withMissing(rows []FleetRow) []FleetRow {
	for _, name := range o.Expected {
		found := slices.ContainsFunc(rows, func(r FleetRow) bool { return r.Cluster == name })
		if o.wants(name) && !found {
			row := newFleetRow(name)
			row.add(health.Critical, "backup-none", "the cluster is configured, but not in the store")
			rows = append(rows, *row.conclude())
		}
	}
	return rows
}

// compareRows orders by state. Among wanting clusters, the one that could lose the most comes first.
func compareRows(a, b FleetRow) int {
	order := cmp.Compare(slices.Index(FleetStates(), a.State), slices.Index(FleetStates(), b.State))
	if order == 0 && a.State.Wanting() {
		order = a.safeUntil().Compare(b.safeUntil())
	}
	return cmp.Or(order, cmp.Compare(a.Cluster, b.Cluster))
}

// safeUntil returns the newest moment that can be restored; zero if there is none.
func (r *FleetRow) safeUntil() time.Time {
	if r.Backup == nil {
		return time.Time{}
	}
	if r.WindowUntil.After(r.Backup.Time) {
		return r.WindowUntil
	}
	return r.Backup.Time
}

// Kinds of findings about objects that cannot be used (docs/monitoring/README.md).
const (
	kindUnreadable = "unreadable"
	kindDamaged    = "damaged"
	kindSignature  = "signature"
	kindSilent     = "daemon-silent"
)

// Bounds of a row.
const (
	maxRowFindings = 50
	maxRowText     = 400
)

func newFleetRow(dir string) *FleetRow {
	return &FleetRow{Cluster: dir, Daemons: []string{}, Findings: []FleetFinding{}}
}

// unreadableRow returns the row of a directory about which nothing is known.
func unreadableRow(dir string, err error) *FleetRow {
	row := newFleetRow(dir)
	row.add(health.Warning, kindUnreadable, "%v", err)
	return row.conclude()
}

func (r *FleetRow) add(s health.Severity, kind, format string, a ...any) {
	r.addFinding(FleetFinding{Severity: s, Kind: kind, Text: fmt.Sprintf(format, a...)})
}

// addFinding adds a finding, unless another host has reported it.
func (r *FleetRow) addFinding(f FleetFinding) {
	if len(f.Text) > maxRowText {
		f.Text = strings.ToValidUTF8(f.Text[:maxRowText], "") + "..."
	}
	if !slices.ContainsFunc(r.Findings, func(o FleetFinding) bool {
		o.Host = f.Host
		return o == f
	}) {
		r.Findings = append(r.Findings, f)
	}
}

// hasFinding reports whether a finding of a kind follows from the repository.
func (r *FleetRow) hasFinding(kind string) bool {
	return slices.ContainsFunc(r.Findings, func(f FleetFinding) bool { return f.Kind == kind && f.Host == "" })
}

// conclude sorts the findings and sets the state.
func (r *FleetRow) conclude() *FleetRow {
	incomplete := r.hasFinding(kindUnreadable)
	rank := func(f FleetFinding) int {
		if f.Kind == kindUnreadable {
			return 2*int(f.Severity) + 1
		}
		return 2 * int(f.Severity)
	}
	slices.SortStableFunc(r.Findings, func(a, b FleetFinding) int { return cmp.Compare(rank(b), rank(a)) })
	r.Findings = r.Findings[:min(len(r.Findings), maxRowFindings)]
	worst := health.Info
	if len(r.Findings) > 0 {
		worst = r.Findings[0].Severity
	}
	switch {
	case worst == health.Critical:
		r.State = FleetCritical
	case incomplete:
		r.State = FleetUnknown
	case worst == health.Warning:
		r.State = FleetWarning
	case r.Pinned:
		r.State = FleetOK
	default:
		r.State = FleetUnpinned
	}
	return r
}
