package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/term"
)

// What each cluster of the fleet has.
const (
	fleetBackups  = 4
	fleetSegments = 10
)

// fleets times `steward fleet` with pinned keys. Each cluster has backups, a change log, a verification, a
// drill and three daemons, written into the S3 server's own directory.
func (b *bench) fleets(clusters int) {
	r := &rig{dir: b.TempDir(), s3: lab.StartS3(b, lab.S3Options{})}
	config := filepath.Join(r.dir, "steward.yaml")
	if err := r.fillFleet(b.Context(), clusters, config); err != nil {
		b.Fatalf("make %d clusters: %v", clusters, err)
	}
	var seconds []float64
	for range b.rounds {
		var out strings.Builder
		cmd := withoutCluster(r.steward("fleet", "--config", config))
		cmd.Stdout = &out
		s, _ := b.took(cmd)
		want := fmt.Sprintf("%s clusters: %d ok", term.Count(int64(clusters)), clusters)
		if !strings.Contains(out.String(), want) {
			b.Fatalf("steward fleet does not print %q: %.2000s", want, out.String())
		}
		seconds = append(seconds, s)
	}
	b.limit(fmt.Sprintf("`fleet` of %d clusters, each with %d backups, %d segments and 3 daemons", clusters,
		fleetBackups, fleetSegments), 10, "s", seconds)
}

func withoutCluster(cmd *exec.Cmd) *exec.Cmd {
	i := slices.Index(cmd.Args, "--cluster")
	cmd.Args = slices.Delete(cmd.Args, i, i+2)
	return cmd
}

// fillFleet makes the clusters, and a configuration that pins their key.
func (r *rig) fillFleet(ctx context.Context, clusters int, config string) error {
	policy, err := r.policy()
	if err != nil {
		return err
	}
	pinned := fmt.Sprintf("trust: {hosts: [%q]}\n", policy.Pins()[0].Pin)
	if err := os.WriteFile(config, []byte(pinned), 0o600); err != nil {
		return err
	}
	dir := filepath.Join(r.s3.Dir, r.s3.Bucket, "lab")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	st, err := store.Open(ctx, store.Config{URL: dir})
	if err != nil {
		return err
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(16)
	for i := range clusters {
		g.Go(func() error { return fillCluster(ctx, st, fmt.Sprintf("cluster-%04d", i), policy) })
	}
	return g.Wait()
}

func fillCluster(ctx context.Context, st store.Store, name string, policy *trust.Policy) error {
	r, err := repo.Open(ctx, st, name)
	if err != nil {
		return err
	}
	line, now := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, time.Now()
	notes := r.Trusting(policy).Marks()
	errs := []error{r.Admit(ctx, line.Cluster, now)}
	var newest object.SnapshotID
	for i := range fleetBackups {
		m, data := repotest.NewManifest(line, object.Revision(i+1), now.Add(time.Duration(i-5)*time.Hour))
		m.Cluster, newest = name, m.ID
		errs = append(errs, r.PutData(ctx, m, repotest.Source(data)), r.PutManifest(ctx, m))
	}
	const last = fleetBackups + fleetSegments
	for rev := object.Revision(fleetBackups + 1); rev <= last; rev++ {
		s := object.Segment{Key: object.SegmentKey(line, rev, rev, object.NewSnapshotID(now), true)}
		data := sha256.Sum256([]byte(s.Key))
		errs = append(errs, r.PutSegment(ctx, s, repotest.Source(data[:])))
	}
	for _, host := range []string{"m1", "m2", "m3"} {
		errs = append(errs, notes.PutFindings(ctx, coord.DaemonFindings{Host: host, At: now, Surveys: true}))
	}
	return cmp.Or(append(errs,
		// It is dated ahead, as no recorder renews it.
		notes.PutRecorded(ctx, coord.Recorded{
			Timeline: line, Highest: last, Through: last, Time: now.Add(14 * time.Minute),
		}),
		notes.PutVerification(ctx, coord.Verification{ID: newest, Level: coord.LevelDeep, OK: true, At: now}),
		notes.PutDrill(ctx, coord.Drill{At: now, Host: "m1", OK: true, Snapshot: newest}))...)
}
