package cluster

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/host/control"
)

// serves waits until a member returns this value of the key to a linearizable read.
func (m *masters) serves(name, want string) {
	m.t.Helper()
	cli := m.client(m.clients[name])
	lab.Eventually(m.t, time.Minute, name+" serves "+want, func() error {
		ctx, cancel := context.WithTimeout(m.t.Context(), 2*time.Second)
		defer cancel()
		got, err := cli.Get(ctx, "key")
		if err == nil && (len(got.Kvs) != 1 || string(got.Kvs[0].Value) != want) {
			m.t.Fatalf("%s has %v, want %s", name, got.Kvs, want)
		}
		return err
	})
}

// TestRollbackOfALivingCluster: a restore of a cluster that works is rolled back once it was stopped, and the
// cluster goes on where it was.
func TestRollbackOfALivingCluster(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := newMasters(t)
	m.each(control.VerbBegin)
	m.serves("m1", "bad")
	j := m.begin()
	if j.Point = "m2 after do replace-m2"; !j.run(t) {
		t.Fatalf("it was not killed at %q", j.Point)
	}
	if j.Point, j.Back = "", true; j.run(t) {
		t.Fatal("the rollback was killed")
	}
	for _, name := range m.names {
		m.serves(name, "bad")
	}
}

// TestOldMemberReturns: a member that starts with its old data beside a restored cluster does not join it,
// and takes nothing from it.
func TestOldMemberReturns(t *testing.T) {
	t.Parallel()
	m := newMasters(t)
	if m.begin().run(t) {
		t.Fatal("the restore was killed")
	}
	old := m.hosts["m3"]
	if err := old.Do(t.Context(), control.VerbStop, "etcd.service"); err != nil {
		t.Fatal(err)
	}
	data := filepath.Join(old.Root, "var/lib/etcd")
	aside, err := filepath.Glob(data + ".bak-*")
	if err != nil || len(aside) != 1 {
		t.Fatalf("the old data are %q, %v", aside, err)
	}
	if err := os.Rename(data, data+".restored"); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(aside[0], data); err != nil {
		t.Fatal(err)
	}
	if err := old.Do(t.Context(), control.VerbBegin, "etcd.service"); err != nil {
		t.Fatal(err)
	}
	log := filepath.Join(old.Root, "etcd.log")
	lab.Eventually(t, time.Minute, "the old member is refused", func() error {
		text, err := os.ReadFile(log)
		if err == nil && !strings.Contains(string(text), "cluster ID mismatch") {
			err = errors.New("its log does not say so")
		}
		return err
	})
	m.serves("m1", "good")
	m.serves("m2", "good")
}
