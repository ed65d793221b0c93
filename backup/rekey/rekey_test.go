package rekey

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup"
	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
	"etcd-steward/internal/fail"
)

// TestKilledAfterEveryWrite ends a rekey after each of its writes, and repeats it. The result always has the
// same payloads as the source, for the new identity alone. The source is never written to.
func TestKilledAfterEveryWrite(t *testing.T) {
	r := newRig(t)
	want := r.payloads(r.st, r.old, r.fresh)
	r.st = storetest.WithHooks(r.st, storetest.Hooks{Before: func(_ context.Context, op, key string) error {
		if op == "put" || op == "delete" {
			t.Errorf("%s %s in the source", op, key)
		}
		return nil
	}})
	for writes := int64(1); ; writes++ {
		to := repotest.StoreOf(t)
		var done atomic.Int64
		_, err := Run(t.Context(), r.options(storetest.WithHooks(to, storetest.Hooks{
			After: func(_ context.Context, op, key string) error {
				if op == "put" && done.Add(1) >= writes {
					return storetest.DeadError(op, key)
				}
				return nil
			},
		})))
		if out := must(Run(t.Context(), r.options(to))); len(out.Problems) > 0 {
			t.Fatalf("after %d writes: %+v", writes, out)
		}
		if got := r.payloads(to, r.fresh, r.old); len(got) != 3 || !maps.Equal(got, want) {
			t.Errorf("after %d writes: the payloads differ", writes)
		}
		r.checkReadable(to)
		if err == nil {
			if writes != 8 { // intent, identity, two for the backup, the segment, two for the kit
				t.Errorf("a rekey has %d writes", writes-1)
			}
			return
		}
	}
}

// TestTwiceAndHybrid rekeys a rekeyed repository, for a recipient of the other kind.
func TestTwiceAndHybrid(t *testing.T) {
	r := newRig(t)
	second, third := repotest.StoreOf(t), repotest.StoreOf(t)
	must(Run(t.Context(), r.options(second)))
	hybrid, before := must(age.GenerateHybridIdentity()), r.fresh
	r.st, r.fresh, r.to = second, hybrid, []age.Recipient{hybrid.Recipient()}
	o := r.options(third)
	o.Identities = []age.Identity{before}
	must(Run(t.Context(), o))
	r.payloads(third, hybrid, before)
	r.checkReadable(third)
}

// TestOldHeaderStillDecrypts shows the limit that docs/backup/copies.md states.
func TestOldHeaderStillDecrypts(t *testing.T) {
	r := newRig(t)
	to, key := repotest.StoreOf(t), "main/"+r.backup.Object.Key
	must(Run(t.Context(), r.options(to)))
	header := must(age.ExtractHeader(bytes.NewReader(repotest.GetRaw(t, r.st, key))))
	payload := r.payloads(to, r.fresh, r.old)[key]
	must(io.ReadAll(must(age.Decrypt(strings.NewReader(string(header)+payload), r.old))))
}

// TestUnencrypted checks that an object without a file key is written unchanged, and counted.
func TestUnencrypted(t *testing.T) {
	r := newRig(t)
	s := object.Segment{Key: object.SegmentKey(line, 21, 22, object.NewSnapshotID(time.Now()), false)}
	if err := r.open(r.st, r.m1).PutSegment(t.Context(), s, repotest.Source([]byte("plain"))); err != nil {
		t.Fatal(err)
	}
	o := r.options(repotest.StoreOf(t))
	out := must(Run(t.Context(), o))
	got := repotest.GetRaw(t, o.To.Store(), must(o.To.Catalog(t.Context())).Segments[1].Key)
	if out.Unencrypted != 1 || string(got) != "plain" {
		t.Errorf("%q, %+v", got, out)
	}
}

// TestVouchesForNothingNew checks that forged and damaged objects do not get this machine's signature.
func TestVouchesForNothingNew(t *testing.T) {
	r := newRig(t)
	ctx, stranger := t.Context(), r.open(r.st, repotest.NewHost(t, "stranger"))
	forged := r.addBackup(stranger, 30)
	r.addSegment(stranger, 21, 30)
	c := must(stranger.Catalog(ctx))
	for _, key := range []string{r.backup.Object.Key, c.Segments[0].Key} {
		data := repotest.GetRaw(t, stranger.Store(), key)
		data[len(data)-1] ^= 1
		repotest.PutRaw(t, stranger.Store(), key, data)
	}
	to := repotest.StoreOf(t)
	out := must(Run(ctx, r.options(to)))
	if out.Ignored != 2 || len(out.Problems) != 2 || out.Backups.Written+out.Segments.Written != 0 ||
		out.Kits.Written != 1 {
		t.Errorf("got %+v", out)
	}
	o := r.options(to)
	o.From.Trust().AllowUnsigned = "a test"
	must(Run(ctx, o))
	c = must(o.To.Catalog(ctx))
	e, _ := c.Find(forged.ID)
	if m := must(o.To.Inspect(ctx, e)); m.Signed.State != trust.Unsigned ||
		o.To.JudgeSegment(c.Segments[0]).State != trust.Unsigned {
		t.Errorf("untrusted objects were signed: %v, %v", m.Signed, c.Segments)
	}
}

// TestKitNeedsItsHost checks that a rekeyed manifest lets no host speak for another one.
func TestKitNeedsItsHost(t *testing.T) {
	r := newRig(t)
	ctx, to := t.Context(), repotest.StoreOf(t)
	if _, _, err := kit.StoreOf(r.open(r.st, r.admin).Documents()).Put(ctx, "m1", []byte("evil"),
		[]age.Recipient{r.old.Recipient()}, time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	o := r.options(to)
	o.From.Trust().AllowUnsigned = "a test"
	if out := must(Run(ctx, o)); out.Kits.Written != 2 {
		t.Fatalf("got %+v", out)
	}
	r.checkReadable(to)
	from, rekeyed := kit.StoreOf(o.From.Documents()), kit.StoreOf(r.open(to, r.m1).Documents())
	k := must(rekeyed.Find(ctx, "m1", ""))
	k.SHA256[0] ^= 1
	if err := kit.StoreOf(r.open(repotest.StoreOf(t), r.admin).Documents()).PutRekeyed(ctx, from, k,
		k.Object); err == nil || !strings.Contains(err.Error(), "describes another kit") {
		t.Errorf("other content under the host's signature: %v", err)
	}
	unpinned := r.open(to, r.m1).Trusting(r.m1.Policy(r.m1))
	if _, err := kit.StoreOf(unpinned.Documents()).Find(ctx, "m1", ""); !errors.Is(err, trust.ErrUntrusted) {
		t.Errorf("rekeyed by an unknown machine: %v", err)
	}
}

// TestNeverMixed checks that objects for the old identity do not get into the new repository.
func TestNeverMixed(t *testing.T) {
	r := newRig(t)
	ctx, copied, to := t.Context(), repotest.StoreOf(t), repotest.StoreOf(t)
	refused := func(what string, _ any, err error) {
		t.Helper()
		if fail.ExitCode(err) != fail.Unsafe {
			t.Errorf("%s: %v", what, err)
		}
	}
	copyTo := func(st store.Store) (*backup.Copied, error) {
		return backup.Copy(ctx, backup.CopyOptions{From: r.open(r.st, r.admin), To: r.open(st, r.admin)})
	}
	must(copyTo(copied))
	out, err := Run(ctx, r.options(copied))
	refused("rekey into a copy", out, err)

	o := r.options(to)
	o.Identities = []age.Identity{r.fresh}
	if out := must(Run(ctx, o)); len(out.Problems) != 3 || !strings.Contains(out.Hint.String(), "--identity") {
		t.Errorf("the wrong identity: %+v", out)
	}
	_, err = copyTo(to)
	refused("copy into a rekeyed repository", nil, err)
	o = r.options(to)
	o.Recipients = r.to[:1]
	out, err = Run(ctx, o)
	refused("other recipients", out, err)

	key := "main/" + r.backup.Object.Key
	repotest.PutRaw(t, to, key, repotest.GetRaw(t, r.st, key))
	if out := must(Run(ctx, r.options(to))); len(out.Problems) != 1 || out.Backups.Written != 0 {
		t.Errorf("old data were adopted: %+v", out)
	}
}

func TestSplitOverlaps(t *testing.T) {
	var all []object.Segment
	for i, r := range [][2]object.Revision{{1, 2}, {3, 9}, {4, 5}, {7, 8}, {10, 11}} {
		all = append(all, object.Segment{
			Timeline: line, First: r[0], Last: r[1],
			Modified: repotest.Day.Add(-time.Duration(i) * time.Hour),
		})
	}
	apart, overlapping := splitOverlaps(all)
	var got []object.Revision
	for _, s := range append(apart, overlapping...) {
		got = append(got, s.First)
	}
	if len(apart) != 2 || fmt.Sprint(got) != "[1 10 7 4 3]" {
		t.Errorf("%d apart, order %v", len(apart), got)
	}
}

// TestLongLog rekeys a log that is folded, and then only what the target has lost from the middle of it.
func TestLongLog(t *testing.T) {
	const more = 60
	r, to := newRig(t), repotest.StoreOf(t)
	from := r.open(r.st, r.m1)
	for rev := object.Revision(21); rev < 21+more; rev++ {
		id := object.NewSnapshotID(repotest.Day.Add(time.Duration(rev) * time.Second))
		s := object.Segment{Key: object.SegmentKey(line, rev, rev, id, true)}
		if err := from.PutSegment(t.Context(), s, repotest.Source(r.encrypt(make([]byte, 500)))); err != nil {
			t.Fatal(err)
		}
	}
	wantWritten := func(n int) {
		t.Helper()
		out := must(Run(t.Context(), r.options(to)))
		if out.Segments != (Count{Written: n, Skipped: more + 1 - n}) || len(out.Problems) > 0 ||
			!maps.Equal(r.payloads(to, r.fresh, r.old), r.payloads(r.st, r.old, r.fresh)) {
			t.Fatalf("%+v, want %d written and equal payloads", out, n)
		}
	}
	wantWritten(more + 1)
	target := r.open(to, r.admin)
	lost := must(target.Catalog(t.Context())).Segments[30]
	if err := target.Store().Delete(t.Context(), lost.Key); err != nil {
		t.Fatal(err)
	}
	if n := len(must(target.FoldedCatalog(t.Context())).Segments); n > 10 {
		t.Fatalf("the target is folded into %d entries", n)
	}
	wantWritten(1)
	wantWritten(0)

	o, removed := r.options(repotest.StoreOf(t)), must(from.Catalog(t.Context())).Segments[30]
	o.Progress = func(string, int64, int64) { _ = from.Store().Delete(t.Context(), removed.Key) }
	out := must(Run(t.Context(), o))
	if out.Segments.Written != more || len(out.Problems) != 1 ||
		!strings.Contains(out.Problems[0].Problem, "removed during the rekey") {
		t.Errorf("with a segment that is removed after the listing: %+v", out)
	}
}
