package daemon

import (
	"bytes"
	"crypto/ed25519"
	"log/slog"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
)

// TestListOfSigners checks that a running daemon applies an operator's decisions about other hosts, and
// reports once which objects it ignores since.
func TestListOfSigners(t *testing.T) {
	newKey := func() *trust.Signer {
		_, private, err := ed25519.GenerateKey(nil)
		if err != nil {
			t.Fatal(err)
		}
		return trust.NewSigner(private)
	}
	operator, own, other, stranger := newKey(), newKey(), newKey(), newKey()
	st, err := store.Open(t.Context(), store.Config{URL: "file://" + t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	as := func(signer *trust.Signer) *repo.Repo {
		ring := &trust.Ring{}
		ring.AddOwn(trust.Pin{Host: "own", Key: signer.Key()})
		ring.AddOwnOperator(trust.Pin{Host: "operator", Key: operator.Key()})
		r, err := repo.Open(t.Context(), st, "main")
		if err != nil {
			t.Fatal(err)
		}
		return r.Trusting(&trust.Policy{
			Ring: ring, Caretaker: true,
			Signer: func() (*trust.Signer, error) { return signer, nil },
		})
	}
	line := object.Timeline{Cluster: 1, Cut: 1}
	mark := coord.Recorded{Timeline: line, Highest: 5, Through: 5, Time: time.Now(), Host: "m9"}
	if err := as(stranger).Marks().PutRecorded(t.Context(), mark); err != nil {
		t.Fatal(err)
	}

	var log bytes.Buffer
	c := &cluster{repo: repository{Repo: as(own)}, log: slog.New(slog.NewTextHandler(&log, nil))}
	c.applySigners(t.Context(), c.repo.Repo)
	if _, ok, err := c.repo.Marks().Recorded(t.Context(), line); !ok || err != nil {
		t.Fatalf("before any decision, every mark counts: %t, %v", ok, err)
	}
	err = as(own).Signers().Change(t.Context(), operator, false, func(l *trust.AllowedSigners) (bool, error) {
		return l.Allow(trust.Pin{Host: "m2", Key: other.Key()}, trust.Host, time.Now())
	})
	if err != nil {
		t.Fatal(err)
	}
	c.applySigners(t.Context(), c.repo.Repo)
	for range 2 {
		if _, ok, err := c.repo.Marks().Recorded(t.Context(), line); ok || err != nil {
			t.Errorf("an unknown host's mark after the decision: %t, %v", ok, err)
		}
		c.reportIgnored()
	}
	if got := strings.Count(log.String(), "object ignored"); got != 1 ||
		!strings.Contains(log.String(), "coordination/recorded/") {
		t.Errorf("reported %d times, want once:\n%s", got, &log)
	}
	if err := as(other).Marks().PutRecorded(t.Context(), mark); err != nil {
		t.Fatal(err)
	}
	if _, ok, err := c.repo.Marks().Recorded(t.Context(), line); !ok || err != nil {
		t.Errorf("the mark of a host in the list: %t, %v", ok, err)
	}
}
