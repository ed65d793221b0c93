package backup

import (
	"bytes"
	"crypto/ed25519"
	"fmt"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"filippo.io/age"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/coord"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/repo/retention"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/trust"
	"etcd-steward/backup/verify"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// damages is how often the repository is damaged: "10,000 random flips over every object kind: all found,
// none restored".
const damages = 10_000

// TestEveryFlipIsFound damages one object of a repository at a time, by flipping a bit or truncating it, at
// random places of every kind of object. verify must find each damage, and export must never return damaged
// data.
func TestEveryFlipIsFound(t *testing.T) {
	n := damages
	if !lab.Soaking() || lab.Racing {
		n = 400
		t.Logf("%d of %d: make soak runs all of them without the race detector", n, damages)
	}
	seed := lab.Seed(t)
	var all sync.WaitGroup
	const shards = 2
	for shard := range shards {
		r := fullRig(t)
		all.Go(func() { r.damage(t, rand.New(rand.NewPCG(seed, uint64(shard))), n/shards) })
	}
	all.Wait()
}

// fullRig is a small repository with objects of every kind.
func fullRig(t *testing.T) *rig {
	r := newRig(t)
	content, info := snapshotFile(t, 40)
	now := time.Now()
	first := r.add(t, content, info, now.Add(-2*time.Hour), true)
	second := r.add(t, content, info, now.Add(-time.Hour), false)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(r.repo.AddSuccessor(t.Context(), repo.Successor{
		ClusterID: 0xc2, From: first.ID,
		Timeline: first.Timeline, Revision: first.Database.Revision, Restored: now, Host: "h",
	}))
	must(r.repo.Marks().PutVerification(t.Context(), coord.Verification{
		ID: first.ID, Level: coord.LevelDatabase,
		OK: true, At: now, Host: "h", Seconds: 1,
	}))
	plan := retention.PrunePlansOf(r.repo).New(now, "h", "last 1", nil, []retention.KeptBackup{{
		ID: second.ID, Timeline: second.Timeline, Revision: second.Database.Revision,
		Why: []string{"last"},
	}})
	must(retention.PrunePlansOf(r.repo).Put(t.Context(), plan))
	_, err := retention.PrunePlansOf(r.repo).Execute(t.Context(), plan, retention.ExecuteOptions{})
	must(err)
	rev := second.Database.Revision
	last := r.addSegments(t, second.Timeline, rev-5, 40)
	must(r.repo.Marks().PutRecorded(t.Context(), coord.Recorded{
		Timeline: second.Timeline, Highest: last,
		Through: last, Time: now, Host: "h",
	}))
	must(r.repo.Marks().PutVerifiedRanges(t.Context(), second.Timeline, 1, []coord.VerifiedRange{{
		First: rev + 1, Last: last, Level: coord.LevelContent, OK: true, At: now,
		Host: "h",
	}}))
	_, private, err := ed25519.GenerateKey(nil)
	must(err)
	operator := trust.NewSigner(private)
	must(r.open(t).Trusting(&trust.Policy{Ring: &trust.Ring{}}).Signers().Change(t.Context(), operator, false,
		func(l *trust.AllowedSigners) (bool, error) {
			return l.Allow(trust.Pin{Host: "h", Key: operator.Key()}, trust.Host, now)
		}))
	return r
}

// damage damages an object, verifies, tries to export, and repairs it, n times.
func (r *rig) damage(t *testing.T, rng *rand.Rand, n int) {
	keys := r.objects(t)
	kinds := map[string]int{}
	for i := 0; n > 0; i++ {
		key := keys[rng.IntN(len(keys))]
		if _, ok := backupOf(key); !ok && !object.IsSegmentKey(key) && i%3 != 0 {
			continue // documents are small, and all backups are verified for each of them
		}
		good, err := os.ReadFile(r.file(key))
		if err != nil {
			t.Error(err)
			return
		}
		bad, what := mutate(rng, good)
		if err := os.WriteFile(r.file(key), bad, 0o600); err != nil {
			t.Error(err)
			return
		}
		r.mustFind(t, key, what)
		if err := os.WriteFile(r.file(key), good, 0o600); err != nil {
			t.Error(err)
			return
		}
		kinds[kindOf(key)]++
		n--
		if t.Failed() {
			t.Errorf("%s of %s was not handled (number %d)", what, key, i)
			return
		}
	}
	if t.Logf("damaged: %v", kinds); len(kinds) < 12 {
		t.Error("not every kind of object was damaged")
	}
	// The results of verify are meaningful only if the repository is good without the damage.
	if rep, err := verify.Run(t.Context(), r.verifyOptions(t)); err != nil || !rep.OK {
		t.Errorf("the repaired repository: %+v, %v", rep, err)
	}
}

func mutate(rng *rand.Rand, good []byte) (bad []byte, what string) {
	bad = bytes.Clone(good)
	if rng.IntN(5) == 0 {
		return bad[:rng.IntN(len(bad))], "a truncation"
	}
	bad[rng.IntN(len(bad))] ^= 1 << rng.IntN(8)
	return bad, "a flipped bit"
}

func (r *rig) verifyOptions(t *testing.T) verify.Options {
	ro, err := repotest.TrustingAnybody(repo.Open(t.Context(), readOnly{r.st}, "main"))
	if err != nil {
		return verify.Options{}
	}
	return verify.Options{
		Repo: ro, All: true, Identities: []age.Identity{r.id}, Scratch: t.TempDir(),
		Host: "h",
	}
}

// mustFind checks that the damage to key is found, and that a damaged backup cannot be exported.
func (r *rig) mustFind(t *testing.T, key, what string) {
	opened, err := repotest.TrustingAnybody(repo.Open(t.Context(), readOnly{r.st}, "main"))
	if key == "repository.json" {
		if err == nil {
			t.Errorf("a repository with a damaged identity was opened")
		}
		return
	}
	if err != nil {
		t.Error(err)
		return
	}
	o := verify.Options{
		Repo: opened, Identities: []age.Identity{r.id}, Scratch: r.dir + "-scratch",
		Host: "h",
	}
	id, isBackup := backupOf(key)
	if o.All = !isBackup; isBackup {
		o.IDs = []object.SnapshotID{id}
	}
	rep, err := verify.Run(t.Context(), o)
	if err != nil {
		t.Errorf("verify failed: %v", err)
		return
	}
	if rep.OK {
		t.Errorf("%s of %s was not found: %+v", what, key, rep)
		return
	}
	for _, v := range rep.Backups {
		if v.OK == (isBackup && v.ID == id) {
			t.Errorf("the verdict on %s after %s of %s: ok %v (%s)", v.ID, what, key, v.OK, v.Problem)
		}
	}
	if object.IsSegmentKey(key) {
		if slices.ContainsFunc(rep.Implausible, func(i repo.Implausible) bool { return i.Key == key }) {
			return // too short for its name
		}
		if len(rep.Changes) != 1 || len(rep.Changes[0].Findings) == 0 ||
			rep.Changes[0].Findings[0].Key != key {
			t.Errorf("%s of segment %s: %+v", what, key, rep.Changes)
		}
		seg, err := object.ParseSegmentKey(key)
		if err == nil { // the change log must not return damaged data either
			_, err = verify.CheckSegment(t.Context(), o.Repo, seg, o.Identities)
		}
		if err == nil {
			t.Errorf("%s of segment %s was not noticed", what, key)
		}
		return
	}
	if !isBackup {
		if len(rep.DamagedDocuments) != 1 || rep.DamagedDocuments[0].Key != key {
			t.Errorf("damaged documents: %v, want %s", rep.DamagedDocuments, key)
		}
		return
	}
	var out bytes.Buffer
	if _, err := Export(t.Context(), ExportOptions{
		Repo: opened, Point: point.Point{ID: id},
		Identities: o.Identities, Stream: &out, Scratch: o.Scratch,
	}); err == nil || out.Len() > 0 {
		t.Errorf("%s of %s: export wrote %d bytes, error %v", what, key, out.Len(), err)
	}
}

// backupOf returns the backup that an object belongs to.
func backupOf(key string) (object.SnapshotID, bool) {
	if !strings.Contains(key, "/snapshots/") {
		return "", false
	}
	_, id, _ := strings.Cut(path.Base(key), "-")
	id, _, _ = strings.Cut(id, ".")
	return object.SnapshotID(id), true
}

// addSegments adds a change log of revisions with one key each, in encrypted and unencrypted segments, two of
// which overlap.
func (r *rig) addSegments(t *testing.T, line object.Timeline, first object.Revision,
	n int,
) (last object.Revision) {
	t.Helper()
	for i, part := range [][2]int{{0, n / 2}, {n/2 - 3, n - 5}, {n - 5, n}} {
		last = first + object.Revision(part[1]) - 1
		r.segmentOf(t, line, first+object.Revision(part[0]), last, time.Now(), i != 1)
	}
	return last
}

// segmentOf adds a segment of revisions with the keys of snapshotFile, closed at a given time.
func (r *rig) segmentOf(t *testing.T, line object.Timeline, first, last object.Revision, at time.Time,
	encrypted bool,
) object.Segment {
	t.Helper()
	var events []revision.Record
	for rev := int64(first); rev <= int64(last); rev++ {
		kv := mvccpb.KeyValue{
			Key:   fmt.Appendf(nil, "/registry/pods/default/pod-%04d", rev-2),
			Value: fmt.Appendf(nil, "plain-value-%04d", rev-2), CreateRevision: rev, ModRevision: rev, Version: 1,
		}
		value, err := proto.Marshal(&kv)
		if err != nil {
			t.Fatal(err)
		}
		events = append(events, revision.Record{Revision: object.Revision(rev), Value: value})
	}
	h := changelog.Header{
		ClusterID: line.Cluster, Timeline: line, First: first, Last: last,
		EtcdVersion: "3.7.3", Host: "h", Steward: "test", Created: at,
	}
	return r.addSegment(t, h, events, nil, encrypted, at)
}

// kindOf returns the kind of an object by its key.
func kindOf(key string) string {
	if _, ok := backupOf(key); ok {
		_, ending, _ := strings.Cut(key, ".")
		return ending
	}
	if object.IsSegmentKey(key) {
		_, ending, _ := strings.Cut(key, ".")
		return ending
	}
	if i := strings.LastIndex(key, "/"); i >= 0 {
		return key[:i]
	}
	return key
}
