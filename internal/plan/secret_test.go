package plan_test

import (
	"bytes"
	"context"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// TestSecret: the machines of a plan share a secret that the store does not reveal, and notice a forged one.
func TestSecret(t *testing.T) {
	pl := filePlace(t)
	p := pl.opened(t, "a1 m1", "b1 m2")
	m1, m2 := pl.on(t, "m1"), pl.on(t, "m2")
	if got, err := m2.Shared(t.Context(), p); err != nil || got != nil {
		t.Errorf("before it was shared: %q, %v", got, err)
	}
	secret := []byte("the keys of the objects")
	if err := m1.Share(t.Context(), p, secret); err != nil {
		t.Fatal(err)
	}
	if got, err := m2.Shared(t.Context(), p); err != nil || !bytes.Equal(got, secret) {
		t.Errorf("got %q, %v; want %q", got, err, secret)
	}
	name := p.ID + "/secret.json"
	doc, version, err := m1.Board.Read(t.Context(), name)
	if err != nil || bytes.Contains(doc, secret) || bytes.Contains(doc, []byte("dGhlIGtleXMg")) {
		t.Errorf("the store has %s, %v", doc, err)
	}
	if _, err := m1.Board.Swap(t.Context(), name, version, bytes.Replace(doc, []byte(`"box":"`),
		[]byte(`"box":"AAAA`), 1)); err != nil {
		t.Fatal(err)
	}
	_, err = m2.Shared(t.Context(), p)
	wantCode(t, err, fail.Unsafe, "tampering")
	if err := m1.Share(t.Context(), p, nil); err != nil {
		t.Fatal(err)
	}
	if got, err := m2.Shared(t.Context(), p); err != nil || len(got) != 0 {
		t.Errorf("after it was removed: %q, %v", got, err)
	}
}

// racingBoard lets another write come before each swap. It passes the swap itself, for a lost answer.
type racingBoard struct {
	plan.Board
	before func(swap func() error) error
}

func (b racingBoard) Swap(ctx context.Context, name, version string, doc []byte) (bool, error) {
	if err := b.before(func() error {
		_, err := b.Board.Swap(ctx, name, version, doc)
		return err
	}); err != nil {
		return false, err
	}
	return b.Board.Swap(ctx, name, version, doc)
}

// TestSecretRace: all machines that end a rollback remove the secret, and none may fail because of another.
func TestSecretRace(t *testing.T) {
	pl, ctx := filePlace(t), t.Context()
	p := pl.opened(t, "a1 m1", "b1 m2")
	m1, m2 := pl.on(t, "m1"), pl.on(t, "m2")
	removal := func(func() error) error { return m2.Share(ctx, p, nil) }
	for _, c := range []struct {
		name, share, want string
		before            func(func() error) error
	}{
		{"both remove it", "", "", removal},
		{"the answer is lost", "new", "new", func(swap func() error) error { return swap() }},
		{"a removal is not overwritten", "new", "", removal},
	} {
		if err := m2.Share(ctx, p, []byte("old")); err != nil {
			t.Fatal(err)
		}
		m1.Board = racingBoard{m2.Board, c.before}
		if err := m1.Share(ctx, p, []byte(c.share)); (err == nil) != (c.share == c.want) {
			t.Errorf("%s: Share returns %v", c.name, err)
		}
		if got, err := m2.Shared(ctx, p); err != nil || string(got) != c.want {
			t.Errorf("%s: got %q, %v; want %q", c.name, got, err, c.want)
		}
	}
}
