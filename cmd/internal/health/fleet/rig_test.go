package fleet

import (
	"fmt"
	"path"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/marks"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/repotest"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

var timeline = object.Timeline{Cluster: repotest.ClusterA, Cut: 1}

// cluster is a repository that a master writes to.
type cluster struct {
	*repo.Repo
	t *testing.T
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func openAs(t *testing.T, st store.Store, name string, h repotest.Host) cluster {
	t.Helper()
	r, err := repo.Open(t.Context(), st, path.Base(name))
	must(t, err)
	must(t, r.Trusting(h.Policy()).Admit(t.Context(), timeline.Cluster, time.Now()))
	return cluster{r, t}
}

func (c cluster) backUp(rev object.Revision, ago time.Duration) *manifest.Manifest {
	c.t.Helper()
	m, data := repotest.NewManifest(timeline, rev, time.Now().Add(-ago))
	m.Cluster = c.Cluster()
	must(c.t, c.PutData(c.t.Context(), m, repotest.Source(data)))
	must(c.t, c.PutManifest(c.t.Context(), m))
	return m
}

func (c cluster) verify(m *manifest.Manifest, problem string) {
	c.t.Helper()
	must(c.t, c.Marks().PutVerification(c.t.Context(), marks.Verification{
		ID: m.ID, Level: marks.LevelDatabase, OK: problem == "", Problem: problem, At: time.Now(), Host: "m1",
	}))
}

// record stores the change log from revision 11 to 20. Its mark is dated ahead, as tests can be slow.
func (c cluster) record() {
	c.t.Helper()
	key := object.SegmentKey(timeline, 11, 20, object.NewSnapshotID(time.Now().Add(-time.Minute)), true)
	segment, err := object.ParseSegmentKey(key)
	must(c.t, err)
	must(c.t, c.PutSegment(c.t.Context(), segment, repotest.Source(make([]byte, 100))))
	must(c.t, c.Marks().PutRecorded(c.t.Context(), marks.Recorded{
		Timeline: timeline, Highest: 20, Through: 20, Time: time.Now().Add(10 * time.Minute), Host: "m1",
	}))
}

func (c cluster) publish(d marks.DaemonFindings) {
	c.t.Helper()
	if d.At.IsZero() {
		d.At = time.Now()
	}
	d.Surveys = true
	must(c.t, c.Marks().PutFindings(c.t.Context(), d))
}

func (c cluster) drill(problem string) {
	c.t.Helper()
	must(c.t, c.Marks().PutDrill(c.t.Context(), marks.Drill{
		At: time.Now(), Host: "m1", OK: problem == "", Problem: problem,
		Snapshot: object.NewSnapshotID(time.Now()),
	}))
}

// fill makes a cluster healthy, and returns its backup.
func (c cluster) fill() *manifest.Manifest {
	c.t.Helper()
	m := c.backUp(10, 2*time.Hour)
	c.verify(m, "")
	c.record()
	c.publish(marks.DaemonFindings{Host: "m1", Records: true})
	c.drill("")
	return m
}

// pinning returns Options.Trust for a machine without a key of its own.
func pinning(role trust.Role, hosts ...repotest.Host) func() (*trust.Policy, error) {
	return func() (*trust.Policy, error) {
		ring := &trust.Ring{}
		for _, h := range hosts {
			ring.Add(h.Pin(), role)
		}
		return &trust.Policy{Ring: ring}, nil
	}
}

func read(t *testing.T, o Options) []Row {
	t.Helper()
	rows, err := Read(t.Context(), o)
	must(t, err)
	return rows
}

func states(rows []Row) string {
	var all []string
	for _, r := range rows {
		all = append(all, fmt.Sprintf("%s=%s", r.Cluster, r.State))
	}
	return strings.Join(all, " ")
}

func wantStates(t *testing.T, rows []Row, want string) {
	t.Helper()
	if got := states(rows); got != want {
		t.Fatalf("got  %s\nwant %s\n%+v", got, want, rows)
	}
}
