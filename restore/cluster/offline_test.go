package cluster

import (
	"context"
	"fmt"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/timeline"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// offline returns a machine's runner without any store.
func (c crew) offline(name string) *plan.Runner {
	r := c.runners[name]
	site := siteOf(c.hosts[name], nil)
	return &plan.Runner{Dir: r.Dir, Machine: r.Machine, Say: r.Say, Actions: site.Actions()}
}

// stoppedBefore begins a restore, with a trial, and stops all machines before an action.
func (m *masters) stoppedBefore(action string) crew {
	m.t.Helper()
	b := m.basis()
	m.check(siteOf(m.hosts["m1"], openRepo(m.t, m.dir)).Try(m.t.Context(), &b, nil))
	c := m.crew(m.open(b))
	m.check(c.on(m.names, func(ctx context.Context, name string) error {
		return c.runUntil(ctx, name, action)
	}))
	return c
}

// TestFinishWithoutStore: the store is lost at each phase after the rebuild, and the restore finishes. When
// the store is back, the plan ends there, and nothing is done again.
func TestFinishWithoutStore(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := newMasters(t)
	for _, action := range []string{
		Fence, Replace, Start, Verify, Resume,
	} {
		c := m.stoppedBefore(action)
		if action == Resume {
			m.serves("m2", "good")
			err := c.offline("m2").Local().Rollback(t.Context(), c.plan, "m2")
			if fail.ExitCode(err) != fail.Unsafe {
				t.Fatalf("a rollback while m1 may have resumed: got %v, want a refusal", err)
			}
		}
		c.check(c.on(m.names, func(ctx context.Context, name string) error {
			left, err := c.offline(name).Local().Run(ctx, c.plan, name, nil)
			if left != nil && left.Action != Backup {
				return fmt.Errorf("from %s on, it stops at %s", action, left.Name)
			}
			return err
		}))
		for _, name := range m.names {
			m.serves(name, "good")
		}
		m.put("since")
		pid := m.hosts["m2"].PID()
		c.check(c.on(m.names, c.run))
		if m.serves("m2", "since"); m.hosts["m2"].PID() != pid {
			t.Errorf("from %s on: etcd was restarted when the store was back", action)
		}
	}
}

// TestRollbackWithoutStore: the store is lost at each phase, and the old state returns byte for byte.
func TestRollbackWithoutStore(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := newMasters(t)
	before := m.allFiles()
	for _, action := range []string{
		Rebuild, Fence, Replace, Start, Prepare,
	} {
		c := m.stoppedBefore(action)
		if action == Rebuild {
			left, err := c.offline("m2").Local().Run(t.Context(), c.plan, "m2", nil)
			if err != nil || left == nil || left.Action != action {
				t.Errorf("without data, it stops at %v, %v", left, err)
			}
		}
		c.check(c.on(m.names, func(ctx context.Context, name string) error {
			return c.offline(name).Local().Rollback(ctx, c.plan, name)
		}))
		m.untouched("before "+action, before)
		c.check(c.on(m.names, c.rollback))
	}
	m.untouched("with the store again", before)
}

// TestRollbackAfterOffline: the store returns after some masters have continued without it. If they have not
// resumed, the rollback ends on all. If they have, it is refused also on a master that knows nothing of it.
func TestRollbackAfterOffline(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := newMasters(t)
	before := m.allFiles()
	c := m.stoppedBefore(Verify)
	r := c.offline("m1")
	r.Actions[Prepare] = plan.Action{Do: r.Actions[Prepare].Do} // it stops there
	_, err := r.Local().Run(t.Context(), c.plan, "m1", nil)
	c.check(err)
	c.check(c.on(m.names, c.rollback))
	m.untouched("verified offline", before)

	c = m.stoppedBefore(Replace)
	c.check(c.on(m.names[:2], func(ctx context.Context, name string) error {
		_, err := c.offline(name).Local().Run(ctx, c.plan, name, []string{"m3"})
		return err
	}))
	if err := c.on(m.names[2:], c.rollback); fail.ExitCode(err) != fail.Unsafe {
		t.Fatalf("got %v, want a refusal", err)
	}
	c.check(c.on(m.names, c.run))
	m.serves("m3", "good")
	if got, err := m.client(m.clients["m3"]).Get(t.Context(), resumedKey); err != nil || got.Count != 0 {
		t.Errorf("%s is %v, %v", resumedKey, got, err)
	}
}

// TestRollbackIsNoted: what a daemon has stored of the restored cluster is given up with it, so the old
// cluster returns without a break.
func TestRollbackIsNoted(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := newMasters(t)
	c := m.stoppedBefore(Prepare)
	r, b := openRepo(t, m.dir), forge.Must(BasisOf(c.plan))
	restored := object.Timeline{Cluster: b.ClusterID, Cut: 1}
	repotest.TakeBackup(t, r, restored, b.NewRevision+5, time.Now())
	isDefault := func() bool {
		catalog := forge.Must(r.Catalog(t.Context()))
		chosen, _ := forge.Must(timeline.ReadHistory(t.Context(), r, catalog)).Default()
		return chosen == restored
	}
	if !isDefault() {
		t.Fatal("the restored cluster's backup does not count")
	}
	c.check(c.on(m.names, c.rollback))
	if isDefault() {
		t.Error("the restored cluster is still the default")
	}
}
