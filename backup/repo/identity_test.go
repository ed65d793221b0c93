package repo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
	"etcd-steward/integration/storetest"
	"etcd-steward/internal/fail"
)

func TestAdmit(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openRepo(t, st)
	if id, ok := r.Identity(); ok {
		t.Fatalf("an empty store has the identity %+v", id)
	}
	if err := r.Admit(t.Context(), repotest.ClusterA, repotest.Day); err != nil {
		t.Fatal(err)
	}
	want := Identity{Cluster: "main", ClusterID: repotest.ClusterA, Created: repotest.Day}
	for _, r := range []*Repo{r, openRepo(t, st)} {
		if got, ok := r.Identity(); !ok || got != want {
			t.Fatalf("identity %+v, %t, want %+v", got, ok, want)
		}
		if err := r.Admit(t.Context(), repotest.ClusterA, repotest.Day.Add(time.Hour)); err != nil {
			t.Fatal(err)
		}
	}
	refusedAdmit(t, r, repotest.ClusterB)

	// Only a manifest proves that a cluster has backups here.
	m, data := repotest.NewManifest(object.Timeline{Cluster: repotest.ClusterB, Cut: 1}, 7, repotest.Day)
	if err := r.PutData(t.Context(), m, repotest.Source(data)); err != nil {
		t.Fatal(err)
	}
	refusedAdmit(t, r, repotest.ClusterB)
	if err := r.PutManifest(t.Context(), m); err != nil {
		t.Fatal(err)
	}
	if err := r.Admit(t.Context(), repotest.ClusterB, repotest.Day); err != nil {
		t.Fatalf("a cluster with backups here: %v", err)
	}
	if err := r.Admit(t.Context(), 0, repotest.Day); err == nil {
		t.Error("Admit accepts cluster ID 0")
	}
}

func refusedAdmit(t *testing.T, r *Repo, id object.ClusterID) {
	t.Helper()
	err := r.Admit(t.Context(), id, repotest.Day)
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), repotest.ClusterA.String()) ||
		!strings.Contains(err.Error(), id.String()) {
		t.Fatalf("Admit: %v (code %d), want it refused with both cluster IDs", err, fail.ExitCode(err))
	}
	if hint := fail.AdviceOf(err).String(); !strings.Contains(hint, "--cluster") || !strings.Contains(hint, "--adopt") {
		t.Fatalf("hint %q names no way out", hint)
	}
}

func TestSuccessors(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openRepo(t, st)
	if err := r.Admit(t.Context(), repotest.ClusterA, repotest.Day); err != nil {
		t.Fatal(err)
	}
	s := Successor{
		ClusterID: repotest.ClusterB, From: object.NewSnapshotID(repotest.Day),
		Timeline: object.Timeline{Cluster: repotest.ClusterA, Cut: 1},
		Revision: 99, Restored: repotest.Day.Add(time.Hour), Host: "m1",
	}
	if err := r.AddSuccessor(t.Context(), s); err != nil {
		t.Fatal(err)
	}
	other := s
	other.Host = "m2" // the next host of the same restore
	if err := r.AddSuccessor(t.Context(), other); err != nil {
		t.Fatal(err)
	}
	if err := r.Adopt(t.Context(), 77, "m3", repotest.Day); err != nil {
		t.Fatal(err)
	}
	got, _, _, err := r.Successors(t.Context())
	want := []Successor{{ClusterID: 77, Restored: repotest.Day, Host: "m3"}, s}
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Fatalf("%v\n%s", err, diff)
	}
	for _, id := range []object.ClusterID{repotest.ClusterA, repotest.ClusterB, 77} {
		if err := r.Admit(t.Context(), id, repotest.Day); err != nil {
			t.Errorf("cluster %s: %v", id, err)
		}
	}
	refusedAdmit(t, r, 78)
	if err := r.AddSuccessor(t.Context(), Successor{}); err == nil {
		t.Error("AddSuccessor accepts a record without a cluster ID")
	}

	// A damaged record admits no cluster, and does not count as recorded.
	repotest.PutRaw(t, r.Store(), successorKey(repotest.ClusterB), []byte("{}"))
	if err := r.Admit(t.Context(), repotest.ClusterB, repotest.Day); !errors.Is(err, object.ErrDamaged) {
		t.Errorf("Admit by a damaged record: %v, want %v", err, object.ErrDamaged)
	}
	if err := r.AddSuccessor(t.Context(), s); !errors.Is(err, object.ErrDamaged) {
		t.Errorf("AddSuccessor over a damaged record: %v, want %v", err, object.ErrDamaged)
	}
	// Nor does a record with another cluster's name.
	repotest.PutRaw(t, r.Store(), successorKey(78), repotest.GetRaw(t, r.Store(), successorKey(77)))
	if err := r.Admit(t.Context(), 78, repotest.Day); !errors.Is(err, object.ErrDamaged) {
		t.Errorf("Admit by another's record: %v, want %v", err, object.ErrDamaged)
	}
}

func TestAdoptFirst(t *testing.T) {
	st, _ := repotest.FileStore(t)
	r := openRepo(t, st)
	for range 2 {
		if err := r.Adopt(t.Context(), repotest.ClusterA, "m1", repotest.Day); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := repotest.KeysOf(t, st), []string{"main/repository.json"}; !cmp.Equal(got, want) {
		t.Fatalf("objects %q, want %q", got, want)
	}
}

// Of several clusters that write first at the same moment exactly one gets the repository, and all of them
// agree which.
func TestAdmitRace(t *testing.T) {
	for round := range 20 {
		st, _ := repotest.FileStore(t)
		const writers = 12
		errs := make([]error, writers)
		owners := make([]object.ClusterID, writers)
		var wg sync.WaitGroup
		for i := range writers {
			r := openRepo(t, st)
			wg.Go(func() {
				errs[i] = r.Admit(context.Background(), object.ClusterID(100+i), repotest.Day)
				id, _ := r.Identity()
				owners[i] = id.ClusterID
			})
		}
		wg.Wait()
		winner := openRepo(t, st)
		id, ok := winner.Identity()
		if !ok {
			t.Fatal("no cluster was admitted")
		}
		for i, err := range errs {
			if won := object.ClusterID(100+i) == id.ClusterID; won != (err == nil) || !won &&
				fail.ExitCode(err) != fail.Unsafe || owners[i] != id.ClusterID {
				t.Fatalf("round %d: cluster %d: %v; it has the owner %s, the store %s", round,
					100+i, err, owners[i], id.ClusterID)
			}
		}
	}
}

// What cannot be trusted is refused, with a hint, and not touched.
func TestOpenRefuses(t *testing.T) {
	good, err := object.Seal("repository", 1, Identity{
		Cluster: "main", ClusterID: repotest.ClusterA,
		Created: repotest.Day,
	})
	if err != nil {
		t.Fatal(err)
	}
	newer, err := object.Seal("repository", 2, struct {
		What string `json:"what"`
	}{"a field of the future"})
	if err != nil {
		t.Fatal(err)
	}
	renamed, err := object.Seal("repository", 1, Identity{
		Cluster: "other", ClusterID: repotest.ClusterA,
		Created: repotest.Day,
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		doc  []byte
		is   error
		text string
	}{
		"newer":     {newer, object.ErrNewerFormat, "etcd-steward/repository/2"},
		"damaged":   {append([]byte("x"), good[1:]...), object.ErrDamaged, "repository.json"},
		"empty":     {nil, object.ErrDamaged, "repository.json"},
		"truncated": {good[:len(good)/2], object.ErrDamaged, "repository.json"},
		"renamed":   {renamed, nil, `"other"`},
	} {
		t.Run(name, func(t *testing.T) {
			st, _ := repotest.FileStore(t)
			repotest.PutRaw(t, st, "main/repository.json", c.doc)
			_, err := Open(t.Context(), st, "main")
			if fail.ExitCode(err) != fail.Unsafe || fail.AdviceOf(err).IsZero() ||
				!strings.Contains(err.Error(), c.text) || c.is != nil && !errors.Is(err, c.is) {
				t.Fatalf("Open: %v (code %d, hint %q)", err, fail.ExitCode(err), fail.AdviceOf(err).String())
			}
			salvage, err := OpenLater(st, "main")
			if err != nil {
				t.Fatal(err)
			}
			if _, err := salvage.Catalog(t.Context()); err != nil {
				t.Errorf("read its backups: %v", err)
			}
			if err := salvage.Admit(t.Context(), repotest.ClusterA,
				repotest.Day); fail.ExitCode(err) != fail.Unsafe {
				t.Errorf("Admit: %v, want it refused", err)
			}
			if got := repotest.GetRaw(t, st, "main/repository.json"); string(got) != string(c.doc) {
				t.Errorf("the document was changed to %s", got)
			}
		})
	}
	st, _ := repotest.FileStore(t)
	if _, err := Open(t.Context(), st, "../x"); fail.ExitCode(err) != fail.Usage {
		t.Errorf("invalid name: %v", err)
	}
	dead := storetest.WithHooks(st, storetest.Hooks{
		Before: func(_ context.Context, op, key string) error { return storetest.DeadError(op, key) },
	})
	_, err = Open(t.Context(), dead, "main")
	if !errors.Is(err, store.Unreachable) || fail.ExitCode(err) != fail.Failed {
		t.Errorf("unreachable store: %v, want a failure, not a refusal", err)
	}
}

func TestClusters(t *testing.T) {
	st, _ := repotest.FileStore(t)
	if got, err := Clusters(t.Context(), st); err != nil || got != nil {
		t.Fatalf("an empty store has clusters %q, %v", got, err)
	}
	want := []string{"a", "events", "main", "main-2", "main0", "z"}
	for _, name := range want {
		r, err := Open(t.Context(), st, name)
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Admit(t.Context(), repotest.ClusterA, repotest.Day); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			repotest.PutRaw(t, st, fmt.Sprintf("%s/other/%d", name, i), []byte("x"))
		}
	}
	repotest.PutRaw(t, st, "lost+found/x", []byte("x"))
	repotest.PutRaw(t, st, "main1/nothing", []byte("x"))
	repotest.PutRaw(t, st, "top-level", []byte("x"))
	lists := 0
	counted := storetest.WithHooks(st, storetest.Hooks{Before: func(_ context.Context, op, _ string) error {
		if op == "list" {
			lists++
		}
		return nil
	}})
	got, err := Clusters(t.Context(), counted)
	if err != nil {
		t.Fatal(err)
	}
	wantSorted := []string{"a", "events", "main", "main-2", "main0", "z"}
	if diff := cmp.Diff(map[string]bool{
		"a": true, "events": true, "main": true, "main-2": true,
		"main0": true, "z": true,
	}, setOf(got)); diff != "" || len(got) != len(wantSorted) {
		t.Fatalf("clusters %q, want %q", got, wantSorted)
	}
	if lists > len(want)+4 {
		t.Errorf("%d listings for %d directories", lists, len(want)+2)
	}
}

func setOf(names []string) map[string]bool {
	set := map[string]bool{}
	for _, n := range names {
		set[n] = true
	}
	return set
}

// TestOpenLater checks that a repository that was opened while its store was unreachable reads its identity
// before it admits a cluster, and refuses like Open.
func TestOpenLater(t *testing.T) {
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	away := true
	wrapped := storetest.WithHooks(st, storetest.Hooks{Before: func(_ context.Context, op, key string) error {
		if away {
			return storetest.DeadError(op, key)
		}
		return nil
	}})
	r, err := OpenLater(wrapped, "main")
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Admit(t.Context(), 1, time.Now()); err == nil {
		t.Fatal("Admit succeeds with an unreachable store")
	}
	away = false
	other, err := Open(t.Context(), st, "main")
	if err == nil {
		err = other.Admit(t.Context(), 2, time.Now())
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Admit(t.Context(), 1, time.Now()); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("another cluster: %v, want a refusal", err)
	}
	if err := r.Admit(t.Context(), 2, time.Now()); err != nil {
		t.Errorf("the repository's own cluster: %v", err)
	}
	if id, ok := r.Identity(); !ok || id.ClusterID != 2 {
		t.Errorf("identity %+v, %t", id, ok)
	}
}
