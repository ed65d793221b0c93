package cluster

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"testing"
	"time"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/planstore"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/plan"
)

// TestRightsFit: a plan can share the keys of two days of changes, and links to them.
func TestRightsFit(t *testing.T) {
	const objects = 2 * 24 * 3600 / 10 // one every ten seconds
	r := handoverSecret{Keys: make([]byte, 32*objects), Links: map[string]string{}}
	_, _ = rand.Read(r.Keys)
	for i := range objects {
		key := fmt.Sprintf("main/0000000000000abc-1/changes/2026-12-21/%016x-%016x-01MAB%s.chg.zst.age",
			i*37, i*37+36, rand.Text()[:21])
		signature := make([]byte, 32)
		_, _ = rand.Read(signature)
		r.Links[key] = fmt.Sprintf("https://minio.example.org:9000/bucket/prod/%s?X-Amz-Algorithm=AWS4-HMAC-SHA256&"+
			"X-Amz-Credential=AKIAXXXXXXXXX&X-Amz-Expires=86400&X-Amz-Signature=%x", key, signature)
	}
	if text, err := r.encode(); err != nil || len(text) > maxStored {
		t.Errorf("%d bytes for %d objects, more than %d: %v", len(text), objects, maxStored, err)
	}
}

// TestCodeOpensNoBackup: the keys reach the machines that have published a recipient, and only until these
// forget their identities. The plan's code is not enough.
func TestCodeOpensNoBackup(t *testing.T) {
	ctx := t.Context()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	st, err := store.Open(ctx, store.Config{URL: "file://" + t.TempDir()})
	check(err)
	r, err := repotest.TrustingAnybody(repo.Open(ctx, st, "main"))
	check(err)
	p, err := plan.New(plan.Plan{
		Kind: "test", Cluster: "1", Made: time.Now(), Steps: []plan.Step{{
			Name: "a", Party: "m1",
			Action: "a",
		}},
	})
	check(err)
	machine := func() HandoverMachine {
		runner, err := planstore.Open(r, t.TempDir(), t.Logf).Runner(ctx, p, nil)
		check(err)
		return HandoverMachine{runner, p}
	}
	first, second, stranger := machine(), machine(), machine()
	keys, err := envelope.ParseFileKeys(bytes.Repeat([]byte("k"), 32))
	check(err)
	check(first.Offer(keys, map[string]string{"object": "link"}))
	check(first.Runner.Open(ctx, p))
	code, err := first.Runner.Code(p.ID)
	check(errors.Join(err, second.Runner.Accept(ctx, p, code), stranger.Runner.Accept(ctx, p, code)))
	recipient, err := second.Recipient()
	check(errors.Join(err, first.ShareWith(ctx, []string{recipient})))
	for _, m := range []HandoverMachine{first, second} {
		if got, err := m.FileKeys(ctx); err != nil || !bytes.Equal(got.Bytes(), keys.Bytes()) {
			t.Errorf("a machine of the plan does not get the keys: %v", err)
		}
		check(m.Forget())
	}
	for i, m := range []HandoverMachine{first, second, stranger} {
		if _, err := m.FileKeys(ctx); !errors.Is(err, ErrNotRecipient) {
			t.Errorf("machine %d: got %v, want %v", i, err, ErrNotRecipient)
		}
	}
	if links, err := stranger.Links(ctx); err != nil || links["object"] != "link" {
		t.Errorf("a late machine gets the links %v, %v", links, err)
	}
}
