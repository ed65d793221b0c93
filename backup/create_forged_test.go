package backup

import (
	"bytes"
	"crypto/ed25519"
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// signing returns a policy that signs with a new key and trusts the hosts of others. If there are none, no
// keys are pinned.
func signing(t *testing.T, host string, others ...trust.Pin) (*trust.Policy, trust.Pin) {
	t.Helper()
	_, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	s := trust.NewSigner(private)
	own, ring := trust.Pin{Host: host, Key: s.Key()}, &trust.Ring{}
	ring.AddOwn(own)
	for _, o := range others {
		ring.Add(o, trust.Host)
	}
	return &trust.Policy{Ring: ring, Signer: func() (*trust.Signer, error) { return s, nil }}, own
}

// forge stores what an attacker with write access to the store can: the data of a known backup under a
// manifest of another timeline and revision.
func forge(t *testing.T, st store.Store, real *object.Manifest, line object.Timeline, rev object.Revision) {
	t.Helper()
	r, err := repotest.TrustingAnybody(repo.Open(t.Context(), st, "main"))
	if err != nil {
		t.Fatal(err)
	}
	body, err := r.Data(t.Context(), real, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = body.Close() }()
	m := *real
	m.ID, m.Timeline, m.Database.Revision = object.NewSnapshotID(real.ID.Time()), line, rev
	m.Object.Key = object.DataKey(line, rev, m.ID, m.Object.Encrypted())
	src := store.Source{Reader: body, Size: m.Object.Size, SHA256: m.Object.SHA256}
	if err := r.PutData(t.Context(), &m, src); err != nil {
		t.Fatal(err)
	}
	m.Signed = trust.Verdict{}
	if err := r.PutManifest(t.Context(), &m); err != nil {
		t.Fatal(err)
	}
}

func putObject(t *testing.T, st store.Store, key string, body []byte) {
	t.Helper()
	src := store.Source{Reader: bytes.NewReader(body), Size: int64(len(body)), SHA256: sha256.Sum256(body)}
	if _, err := st.Put(t.Context(), key, src, store.PutOptions{}); err != nil {
		t.Fatal(err)
	}
}

// TestForgedRevision checks that forged backups of higher revisions and later timelines, and garbage with
// such names, begin no timeline if keys are pinned. If none is, a running recorder shows that no history was
// cut. Without either, the next snapshot begins a timeline, once, and reports which backup is the reason.
func TestForgedRevision(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	cli := etcd.Client(t)
	put := func() {
		t.Helper()
		for range 10 {
			if _, err := cli.Put(t.Context(), "key", "value"); err != nil {
				t.Fatal(err)
			}
		}
	}
	_, m2 := signing(t, "m2")
	for name, c := range map[string]struct {
		pins     []trust.Pin
		recorder bool
		cut      uint32
	}{
		"pinned":              {pins: []trust.Pin{m2}, cut: 1},
		"pinned, recorded":    {pins: []trust.Pin{m2}, recorder: true, cut: 1},
		"recorded":            {recorder: true, cut: 1},
		"nobody knows better": {cut: 4},
	} {
		t.Run(name, func(t *testing.T) {
			_, st := directory(t)
			o := createOptions(t, st, etcd)
			policy, _ := signing(t, "m1", c.pins...)
			o.Repo.Trusting(policy)
			var said []string
			o.Began = func(line object.Timeline, why string) { said = append(said, line.String()+": "+why) }
			put()
			first := create(t, o)
			if c.recorder {
				recordUntil(t, o, put, first.Database.Revision+5)
			}
			later := object.Timeline{Cluster: first.Timeline.Cluster, Cut: 3}
			forge(t, st, first, first.Timeline, first.Database.Revision+5000)
			forge(t, st, first, later, first.Database.Revision+5000)
			if c.pins != nil {
				id := object.NewSnapshotID(first.ID.Time())
				putObject(t, st, "main/"+object.ManifestKey(later, first.Database.Revision+9000, id),
					[]byte("garbage"))
			}
			put()
			for range 2 {
				if m := create(t, o); m.Timeline != (object.Timeline{Cluster: later.Cluster, Cut: c.cut}) {
					t.Errorf("stored on timeline %s, want %d", m.Timeline, c.cut)
				}
			}
			warned := len(said) == 1 && strings.Contains(said[0], "revision")
			if c.cut == 1 && len(said) > 0 || c.cut > 1 && !warned {
				t.Errorf("said %q about timelines, and the snapshots are on timeline %d", said, c.cut)
			}
		})
	}
}

// TestLyingHost checks a compromised master that signs a backup of a later timeline. The next snapshot begins
// another timeline. A running recorder follows, so that the log still continues the newest snapshot.
func TestLyingHost(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	etcd := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	cli := etcd.Client(t)
	_, st := directory(t)
	liar, m3 := signing(t, "m3")
	o := createOptions(t, st, etcd)
	policy, _ := signing(t, "m1", m3)
	o.Repo.Trusting(policy)
	first := create(t, o)
	rec, stop := startRecorder(t, o)
	defer stop()

	forged := *first
	forged.ID = object.NewSnapshotID(time.Now())
	forged.Timeline.Cut, forged.Database.Revision = 3, first.Database.Revision+5000
	forged.Object.Key = object.DataKey(forged.Timeline, forged.Database.Revision, forged.ID,
		forged.Object.Encrypted())
	evil, err := repo.Open(t.Context(), st, "main")
	if err != nil {
		t.Fatal(err)
	}
	putObject(t, st, "main/"+forged.Object.Key, []byte("garbage"))
	if err := evil.Trusting(liar).PutManifest(t.Context(), &forged); err != nil {
		t.Fatal(err)
	}
	next := create(t, o)
	if next.Timeline.Cut != 4 {
		t.Errorf("the next snapshot is on timeline %s, want 4", next.Timeline)
	}
	resp, err := cli.Put(t.Context(), "key", "value")
	if err != nil {
		t.Fatal(err)
	}
	lab.Eventually(t, time.Minute, "the change after the snapshot is recorded", func() error {
		s := rec.Status()
		if s.Timeline != next.Timeline || int64(s.Stored) < resp.Header.Revision {
			return fmt.Errorf("revision %d of timeline %s is stored", s.Stored, s.Timeline)
		}
		return nil
	})
}
