package memstore

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"etcd-steward/backup/store"
	"etcd-steward/integration/storetest"
)

// TestConformance runs the suite with every fault, and with enough attempts to hide them.
func TestConformance(t *testing.T) {
	chance, seen := map[storetest.Fault]float64{}, map[storetest.Fault]int{}
	for _, f := range storetest.AllFaults() {
		chance[f] = 0.05
	}
	var seed uint64
	storetest.Run(t, func(t *testing.T) store.Store {
		seed++
		b := New(Options{Seed: seed, Attempts: 50})
		b.SetTrouble(Trouble{Chance: chance})
		t.Cleanup(func() {
			for f, n := range b.Counts() {
				seen[f] += n
			}
		})
		return b.Client(nil)
	}, storetest.Options{Lossy: true})
	for _, f := range storetest.AllFaults() {
		if seen[f] == 0 {
			t.Errorf("fault %q was never injected", f)
		}
	}
}

func putText(t *testing.T, s store.Store, text string, opts store.PutOptions) error {
	src := store.Source{Reader: strings.NewReader(text), Size: store.Unknown}
	_, err := s.Put(t.Context(), "a", src, opts)
	return err
}

// TestEveryFaultShows also fails for a new fault of package storetest that the bucket lacks.
func TestEveryFaultShows(t *testing.T) {
	for _, f := range storetest.AllFaults() {
		b := New(Options{})
		b.SetTrouble(Trouble{Chance: map[storetest.Fault]float64{f: 1}})
		var waited time.Duration
		s := b.Client(func(_ context.Context, _ string, delay time.Duration) error {
			waited += delay
			return nil
		})
		err := putText(t, s, "some text", store.PutOptions{IfAbsent: true})
		_, missing := b.Direct().Head(t.Context(), "a")
		ok := err != nil && missing != nil
		switch f {
		case storetest.LostAnswer, storetest.LateError500:
			ok = err != nil && missing == nil
		case storetest.Slow:
			ok = err == nil && waited > 0
		case storetest.CutBody:
			body, _ := s.Get(t.Context(), "a", 0, -1)
			_, err = io.ReadAll(body)
			ok = errors.Is(err, io.ErrUnexpectedEOF)
		}
		if !ok {
			t.Errorf("%s: got the error %v after %v; Head: %v", f, err, waited, missing)
		}
	}
}

func TestBadBuckets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(Options{IgnoreConditions: true})
		s := b.Client(nil)
		if err := errors.Join(putText(t, s, "1", store.PutOptions{}),
			putText(t, s, "2", store.PutOptions{IfAbsent: true})); err != nil {
			t.Errorf("ignored condition: %v", err)
		}
		b.SetTrouble(Trouble{ListLag: time.Second, Full: true})
		if err := putText(t, s, "3", store.PutOptions{}); !errors.Is(err, store.NoSpace) {
			t.Errorf("full bucket: got %v", err)
		}
		for want := range 2 {
			if got := b.list("", ""); len(got) != want {
				t.Errorf("after %d s: listed %d objects, want %[1]d", want, len(got))
			}
			time.Sleep(time.Second)
		}
	})
}
