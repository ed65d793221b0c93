package main

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// garbageObjects is how many objects are called segments and are none.
const garbageObjects = 100_000

// garbage measures what somebody achieves who can only write into the store: by how much 100,000 objects over
// a good change log make a restore longer than one listing of them takes.
func (b *bench) garbage() {
	r := &rig{
		dir: b.TempDir(), cluster: "garbage", etcd: lab.StartEtcd(b, lab.EtcdOptions{Version: "3.6"}),
		s3: lab.StartS3(b, lab.S3Options{}),
	}
	r.newIdentity(b)
	b.took(r.backUp())
	last := b.recorded(r, eventLog{keys: 1000, valueSize: 400, recipient: r.recipient}, 20_000)
	target := filepath.Join(r.dir, "restored")
	restore := func() (seconds, cpu float64) {
		cmd := r.steward("restore", "data-dir", "--identity", r.identity, "--data-dir", target, "--name",
			"default",
			"--initial-cluster", "default=http://localhost:2380", "--initial-advertise-peer-urls",
			"http://localhost:2380", "--yes")
		seconds, _ = b.took(cmd)
		if err := os.RemoveAll(target); err != nil {
			b.Fatalf("clean up: %v", err)
		}
		return seconds, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds()
	}
	var before, after, listing, added, cpuBefore, cpuAfter []float64
	for range b.rounds {
		s, cpu := restore()
		before, cpuBefore = append(before, s), append(cpuBefore, cpu)
	}
	if err := b.litter(r, object.Revision(last)); err != nil {
		b.Fatalf("write the garbage: %v", err)
	}
	for i := range b.rounds {
		listing = append(listing, b.listing(r))
		s, cpu := restore()
		after, cpuAfter = append(after, s), append(cpuAfter, cpu)
		added = append(added, after[i]-before[i]-listing[i])
	}
	v := median(added)
	b.add(figure{
		what: "`restore data-dir` with 100,000 garbage segments over the log: " +
			"longer by, beyond one LIST of them", target: "≤ 3 s", value: v, format: "%.1f s", ok: v <= 3,
		detail: fmt.Sprintf(
			"with %s s; without %s s; LIST %s s; processor time of steward, its own LIST included, with %s "+
				"s; without %s s",
			list(after), list(before), list(listing), list(cpuAfter), list(cpuBefore)),
	})
	b.countListings(r, target)
}

// countListings repeats the restore through a proxy, which would distort its time. A listing can be split
// among prefixes, so this counts pages, of which the garbage fills a known number.
func (b *bench) countListings(r *rig, target string) {
	const perPage = 1000
	var pages atomic.Int64
	endpoint := r.s3.Watch(func(request *http.Request) {
		if request.URL.Query().Has("list-type") {
			pages.Add(1)
		}
	})
	cmd := r.restore(target)
	cmd.Args[slices.Index(cmd.Args, "--s3-endpoint")+1] = endpoint
	ca := slices.Index(cmd.Args, "--s3-ca-file") // the proxy has no TLS
	cmd.Args = slices.Delete(cmd.Args, ca, ca+2)
	b.took(cmd)
	listings := pages.Load() / (garbageObjects / perPage)
	b.add(figure{
		what: "`restore data-dir`: full listings of the store", target: "1", value: float64(listings),
		format: "%.0f", ok: listings == 1, detail: fmt.Sprintf("%d pages", pages.Load()),
	})
}

// litter puts garbage over a log that ends at a revision, into the directory of one of its days. Its names
// carry the signature of another segment, by a key that is trusted: so each has to be checked.
func (b *bench) litter(r *rig, last object.Revision) error {
	rp, _, err := openRepo(b.Context(), r.s3.StoreConfig(), r.cluster, "")
	if err != nil {
		return err
	}
	cat, err := rp.Catalog(b.Context())
	if err != nil {
		return err
	}
	base := filepath.Join(r.s3.Dir, r.s3.Bucket, "lab", r.cluster)
	now, content := time.Now(), make([]byte, 1000)
	for i := range object.Revision(garbageObjects) {
		first := cat.Segments[0].First + i*7%(last-cat.Segments[0].First)
		key := object.SegmentKey(cat.Segments[0].Timeline, first, min(first+i%500, last),
			object.NewSnapshotID(now), true)
		key = strings.Replace(key, ".chg", "-"+cat.Segments[0].Proof+".chg", 1)
		if i == 0 {
			if err := os.MkdirAll(filepath.Dir(filepath.Join(base, key)), 0o755); err != nil {
				return err
			}
		}
		if err := os.WriteFile(filepath.Join(base, key), content, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// listing is how long one plain listing of the repository takes.
func (b *bench) listing(r *rig) float64 {
	rp, _, err := openRepo(b.Context(), r.s3.StoreConfig(), r.cluster, "")
	if err != nil {
		b.Fatalf("open the repository: %v", err)
	}
	begun, n := time.Now(), 0
	for _, err := range rp.Store().List(b.Context(), "", "") {
		if err != nil {
			b.Fatalf("list: %v", err)
		}
		n++
	}
	if n < garbageObjects {
		b.Fatalf("%d objects were listed", n)
	}
	return time.Since(begun).Seconds()
}
