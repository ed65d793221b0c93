package checkup

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

// fleetCluster is a repository that a master writes to.
type fleetCluster struct {
	*repo.Repo
	t *testing.T
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openAs(t *testing.T, st store.Store, name string, h repotest.Host) fleetCluster {
	t.Helper()
	r, err := repo.Open(t.Context(), st, path.Base(name))
	must(t, err)
	must(t, r.Trusting(h.Policy()).Admit(t.Context(), firstTimeline.Cluster, time.Now()))
	return fleetCluster{r, t}
}

func (c fleetCluster) backUp(rev object.Revision, ago time.Duration) *object.Manifest {
	c.t.Helper()
	m, data := repotest.NewManifest(firstTimeline, rev, time.Now().Add(-ago))
	m.Cluster = c.Cluster()
	must(c.t, c.PutData(c.t.Context(), m, repotest.Source(data)))
	must(c.t, c.PutManifest(c.t.Context(), m))
	return m
}

func (c fleetCluster) verify(m *object.Manifest, problem string) {
	c.t.Helper()
	must(c.t, c.Marks().PutVerification(c.t.Context(), coord.Verification{
		ID: m.ID, Level: coord.LevelDatabase, OK: problem == "", Problem: problem, At: time.Now(), Host: "m1",
	}))
}

// record stores the change log from revision 11 to 20. Its mark is dated ahead, as tests can be slow.
func (c fleetCluster) record() {
	c.t.Helper()
	key := object.SegmentKey(firstTimeline, 11, 20, object.NewSnapshotID(time.Now().Add(-time.Minute)), true)
	segment, err := object.ParseSegmentKey(key)
	must(c.t, err)
	must(c.t, c.PutSegment(c.t.Context(), segment, repotest.Source(make([]byte, 100))))
	must(c.t, c.Marks().PutRecorded(c.t.Context(), coord.Recorded{
		Timeline: firstTimeline, Highest: 20, Through: 20, Time: time.Now().Add(10 * time.Minute), Host: "m1",
	}))
}

func (c fleetCluster) publish(d coord.DaemonFindings) {
	c.t.Helper()
	if d.At.IsZero() {
		d.At = time.Now()
	}
	d.Surveys = true
	must(c.t, c.Marks().PutFindings(c.t.Context(), d))
}

func (c fleetCluster) drill(problem string) {
	c.t.Helper()
	must(c.t, c.Marks().PutDrill(c.t.Context(), coord.Drill{
		At: time.Now(), Host: "m1", OK: problem == "", Problem: problem,
		Snapshot: object.NewSnapshotID(time.Now()),
	}))
}

// fill makes a cluster healthy, and returns its backup.
func (c fleetCluster) fill() *object.Manifest {
	c.t.Helper()
	m := c.backUp(10, 2*time.Hour)
	c.verify(m, "")
	c.record()
	c.publish(coord.DaemonFindings{Host: "m1", Records: true})
	c.drill("")
	return m
}

// pinning returns FleetOptions.Trust for a machine without a key of its own.
func pinning(role trust.Role, hosts ...repotest.Host) func() (*trust.Policy, error) {
	return func() (*trust.Policy, error) {
		ring := &trust.Ring{}
		for _, h := range hosts {
			ring.Add(h.Pin(), role)
		}
		return &trust.Policy{Ring: ring}, nil
	}
}

func readRows(t *testing.T, o FleetOptions) []FleetRow {
	t.Helper()
	rows, err := ReadFleet(t.Context(), o)
	must(t, err)
	return rows
}

func states(rows []FleetRow) string {
	var all []string
	for _, r := range rows {
		all = append(all, fmt.Sprintf("%s=%s", r.Cluster, r.State))
	}
	return strings.Join(all, " ")
}

func wantStates(t *testing.T, rows []FleetRow, want string) {
	t.Helper()
	if got := states(rows); got != want {
		t.Fatalf("got  %s\nwant %s\n%+v", got, want, rows)
	}
}
