package recorder

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"testing"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
)

// TestForgedLog: if keys are pinned, segments without a trusted signature do not make a restarted recorder
// end its timeline, begin another one, or omit the revisions that they claim to hold.
func TestForgedLog(t *testing.T) {
	r := newRig(t, lab.EtcdOptions{})
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	signer, ring := trust.NewSigner(private), &trust.Ring{}
	ring.Add(trust.Pin{Host: "test", Key: signer.Key()}, trust.Host)
	r.repo.Trusting(&trust.Policy{Ring: ring, Signer: func() (*trust.Signer, error) { return signer, nil }})
	o := r.options()
	run := r.start(o)
	first := run.has(SignalFirst)
	last := r.put(20)
	run.waitStored(last)
	one := run.timeline()
	if err := run.stop(); err == nil {
		t.Fatal("stopped without a reason")
	}
	r.put(10)
	end := object.Revision(last)
	garbage := make([]byte, 10_000)
	sum := sha256.Sum256(garbage)
	for _, s := range []struct {
		cut         uint32
		first, last object.Revision
	}{{1, end + 1, end + 5}, {1, end + 6, end + 5000}, {2, end + 1, end + 9}} {
		line := object.Timeline{Cluster: one.Cluster, Cut: s.cut}
		key := object.SegmentKey(line, s.first, s.last, object.NewSnapshotID(time.Now()), true)
		src := store.Source{Reader: bytes.NewReader(garbage), Size: int64(len(garbage)), SHA256: sum}
		if _, err := r.repo.Store().Put(t.Context(), key, src, store.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	run = r.start(o)
	last = r.put(5)
	run.waitStored(last)
	if got, ended := run.timeline(), run.got(SignalEnded); got != one || ended > 0 {
		t.Errorf("the recorder is on timeline %s, and was on %s; %d timelines ended", got, one, ended)
	}
	c, err := r.repo.Catalog(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	l := &log{records: map[object.Revision][]storedRecord{}, leases: map[int64]changelog.Lease{}}
	for _, s := range c.SegmentsOf(one) {
		if r.repo.Trust().Decides(r.repo.JudgeSegment(s)) {
			r.readSegment(l, s)
		}
	}
	r.mustEqual(l, int64(first.To)+1, last)
}
