package repo

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

func openAs(t testing.TB, st store.Store, cluster string, p *trust.Policy) *Repo {
	t.Helper()
	r, err := Open(t.Context(), st, cluster)
	if err != nil {
		t.Fatal(err)
	}
	return r.Trusting(p)
}

// putAs stores a backup that a host has signed.
func putAs(t testing.TB, r *Repo, m *object.Manifest, data []byte) Entry {
	t.Helper()
	if err := r.PutData(t.Context(), m, repotest.Source(data)); err != nil {
		t.Fatal(err)
	}
	if err := r.PutManifest(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	return Entry{Timeline: m.Timeline, Revision: m.Database.Revision, ID: m.ID}
}

// TestForgedManifest checks that no manifest of an attacker with write access is used: without a signature,
// with a foreign key, changed, or moved from another cluster. A signed one has the name of the pinned host,
// not its own.
func TestForgedManifest(t *testing.T) {
	st := repotest.StoreOf(t)
	m1, m2, evil := repotest.NewHost(t, "m1"), repotest.NewHost(t, "m2"), repotest.NewHost(t, "m1")
	reader := openAs(t, st, "main", repotest.NewHost(t, "here").Policy(m1, m2))
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}

	check := func(what string, r *Repo, e Entry, want trust.State, host string) {
		t.Helper()
		m, err := r.Inspect(t.Context(), e)
		if err != nil {
			t.Fatalf("%s: read the manifest: %v", what, err)
		}
		if m.Signed.State != want || m.Signed.Host != host {
			t.Errorf("%s: signed %+v, want %q by %q", what, m.Signed, want, host)
		}
		_, err = r.Manifest(t.Context(), e)
		if want == trust.Trusted && err != nil {
			t.Errorf("%s: %v", what, err)
		}
		if want != trust.Trusted && (!errors.Is(err, trust.ErrUntrusted) ||
			fail.ExitCode(err) != fail.Unsafe || fail.AdviceOf(err).IsZero()) {
			t.Errorf("%s: %v (exit %d, hint %q), want a refusal with a hint", what, err,
				fail.ExitCode(err), fail.AdviceOf(err).String())
		}
	}

	good, data := repotest.NewManifest(line, 5, repotest.Day)
	good.Source.Host = "m2" // a compromised m1 pretends to be m2
	e := putAs(t, openAs(t, st, "main", m1.Policy()), good, data)
	check("a host that names another one", reader, e, trust.Trusted, "m1")

	plain, data := repotest.NewManifest(line, 6, repotest.Day.Add(time.Hour))
	check("an unsigned manifest", reader, putAs(t, openAs(t, st, "main", nil), plain, data), trust.Unsigned,
		"")
	stranger, data := repotest.NewManifest(line, 7, repotest.Day.Add(2*time.Hour))
	check("a key that nobody pinned", reader, putAs(t, openAs(t, st, "main", evil.Policy()), stranger, data),
		trust.Unknown, "")

	key := object.ManifestKey(e.Timeline, e.Revision, e.ID)
	doc, err := reader.docs.Read(t.Context(), key)
	if err != nil {
		t.Fatal(err)
	}
	changed := repotest.Reseal(t, doc, `"keys": `, `"keys": 1`)
	repotest.PutRaw(t, st, "main/"+key, changed)
	check("a signed manifest that was changed", reader, e, trust.Forged, "")

	// The same backup in another cluster's directory, with that cluster's name.
	other := openAs(t, st, "prod", repotest.NewHost(t, "here").Policy(m1, m2))
	repotest.PutRaw(t, st, "prod/"+key, repotest.Reseal(t, doc, `"cluster": "main"`, `"cluster": "prod"`))
	repotest.PutRaw(t, st, "prod/"+good.Object.Key, make([]byte, good.Object.Size))
	check("a manifest that was moved to another cluster", other, e, trust.Forged, "")
}

// TestSignatureOutlivesLock checks that retain_until, which each store sets for itself, is not signed, but
// anything else on its line is.
func TestSignatureOutlivesLock(t *testing.T) {
	m1 := repotest.NewHost(t, "m1")
	r := openAs(t, repotest.StoreOf(t), "main", m1.Policy())
	m, _ := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 5, repotest.Day)
	key := object.ManifestKey(m.Timeline, m.Database.Revision, m.ID)
	doc, err := encodeManifest(r.docs, key, m)
	if err != nil {
		t.Fatal(err)
	}
	state := func(b []byte) trust.State {
		v, _ := r.docs.Judge(t.Context(), trust.Host, key, b, repotest.Day)
		return v.State
	}
	if got := state(doc); got != trust.Trusted {
		t.Fatalf("as written: %q", got)
	}
	const signature = `  "signature": "`
	for line, want := range map[string]trust.State{
		"  \"retain_until\": \"2026-12-01T00:00:00Z\",\n":               trust.Trusted,
		"  \"retain_until\": \"2026-12-01T00:00:00Z\", \"x\": \"y\",\n": trust.Forged,
		"  \"signature\": \"ed25519:\",\n":                              trust.Forged, // two of them
	} {
		if got := state(repotest.Reseal(t, doc, signature, line+signature)); got != want {
			t.Errorf("with %q: %q, want %q", line, got, want)
		}
	}
}

// TestForgedSegment checks that the name of a segment cannot be forged without a key: not with another
// range, timeline or cluster. Replaced bytes are detected when they are read.
func TestForgedSegment(t *testing.T) {
	st := repotest.StoreOf(t)
	m1, here := repotest.NewHost(t, "m1"), repotest.NewHost(t, "here")
	reader := openAs(t, st, "main", here.Policy(m1))
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	put := func(as repotest.Host, first, last object.Revision) object.Segment {
		s := object.Segment{
			Timeline: line, First: first, Last: last, ID: object.NewSnapshotID(repotest.Day),
			Encrypted: true,
		}
		s.Key = object.SegmentKey(s.Timeline, s.First, s.Last, s.ID, s.Encrypted)
		if err := openAs(t, st, "main", as.Policy()).PutSegment(t.Context(), s,
			repotest.Source([]byte("changes"))); err != nil {
			t.Fatal(err)
		}
		for _, listed := range catalog(t, reader).Segments {
			if listed.ID == s.ID {
				return listed
			}
		}
		t.Fatalf("segment %s is not listed", s.Key)
		return s
	}
	read := func(s object.Segment) error {
		body, err := reader.SegmentData(t.Context(), s)
		if err != nil {
			return err
		}
		_, err = io.ReadAll(body)
		return errors.Join(err, body.Close())
	}
	good := put(m1, 5, 9)
	if v := reader.JudgeSegment(good); v.State != trust.Trusted || v.Host != "m1" {
		t.Fatalf("%s: %+v, want m1's", good.Key, v)
	}
	if name := good.Key[strings.LastIndexByte(good.Key, '/')+1:]; len(name) > 220 {
		t.Errorf("a name of %d bytes: file systems allow 255, and temporary names are longer", len(name))
	}
	if err := read(good); err != nil {
		t.Errorf("a signed segment: %v", err)
	}
	if v := reader.JudgeSegment(put(repotest.NewHost(t, "m1"), 10, 11)); v.State != trust.Unknown {
		t.Errorf("a key that is not pinned: %+v", v)
	}
	for what, from := range map[string][2]string{"a longer range": {
		"-0000000000000009-",
		"-00000000000000ff-",
	}, "another timeline": {line.String(), "cdf818194e3a8c32-2"}} {
		moved, err := object.ParseSegmentKey(strings.Replace(good.Key, from[0], from[1], 1))
		if v := reader.JudgeSegment(moved); err != nil || v.State != trust.Forged {
			t.Errorf("%s: %+v, %v, want a forgery", what, v, err)
		}
	}
	if v := openAs(t, st, "prod", here.Policy(m1)).JudgeSegment(good); v.State != trust.Forged {
		t.Errorf("another cluster: %+v, want a forgery", v)
	}
	repotest.PutRaw(t, st, "main/"+good.Key, []byte("changed"))
	if err := read(good); !errors.Is(err, object.ErrDamaged) {
		t.Errorf("replaced bytes: %v, want %v", err, object.ErrDamaged)
	}
}

// TestRevokedHost checks that only objects that the store received before a key was revoked count.
func TestRevokedHost(t *testing.T) {
	st := repotest.StoreOf(t)
	m1 := repotest.NewHost(t, "m1")
	m, data := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterA, Cut: 1}, 5, repotest.Day)
	writer := openAs(t, st, "main", m1.Policy())
	putAs(t, writer, m, data)
	seg := object.Segment{
		Timeline: m.Timeline, First: 6, Last: 9, ID: object.NewSnapshotID(repotest.Day),
		Encrypted: true,
	}
	seg.Key = object.SegmentKey(seg.Timeline, seg.First, seg.Last, seg.ID, seg.Encrypted)
	if err := writer.PutSegment(t.Context(), seg, repotest.Source([]byte("changes"))); err != nil {
		t.Fatal(err)
	}
	for revoked, want := range map[time.Time]trust.State{
		time.Now().Add(time.Hour):  trust.Trusted,
		time.Now().Add(-time.Hour): trust.Revoked,
	} {
		p := repotest.NewHost(t, "here").Policy(m1)
		p.Ring.Revoke(m1.Signer.Key(), revoked)
		r := openAs(t, st, "main", p)
		got, err := r.Inspect(t.Context(), catalog(t, r).Backups()[0])
		if err != nil || got.Signed.State != want || got.Signed.Host != "m1" {
			t.Errorf("revoked at %v: %+v, %v, want %q", revoked, got.Signed, err, want)
		}
		if v := r.JudgeSegment(catalog(t, r).Segments[0]); v.State != want || v.Host != "m1" {
			t.Errorf("revoked at %v: the segment is %+v, want %q", revoked, v, want)
		}
	}
}
