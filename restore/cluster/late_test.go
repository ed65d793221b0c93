package cluster

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
)

// crew has the runners of all machines of a plan, in this process.
type crew struct {
	*masters
	plan    *plan.Plan
	runners map[string]*plan.Runner
}

func (m *masters) crew(j trial) crew {
	m.t.Helper()
	c := crew{masters: m, runners: map[string]*plan.Runner{}}
	for name, h := range m.hosts {
		s := at(m.t, m.dir, name)
		p, err := s.Load(m.t.Context(), j.Plan)
		c.check(err)
		r, err := s.Runner(m.t.Context(), p, siteOf(h, openRepo(m.t, m.dir)).Actions())
		c.check(err)
		acceptCode(m.t, m.dir, p, r)
		r.Poll, c.plan, c.runners[name] = 20*time.Millisecond, p, r
	}
	return c
}

func (m *masters) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

// on calls f for some machines side by side, and returns the first error.
func (c crew) on(names []string, f func(ctx context.Context, name string) error) error {
	ctx, cancel := context.WithTimeout(c.t.Context(), lab.Busy(2*time.Minute))
	defer cancel()
	all, ctx := errgroup.WithContext(ctx)
	for _, name := range names {
		all.Go(func() error { return f(ctx, name) })
	}
	return all.Wait()
}

func (c crew) run(ctx context.Context, name string) error {
	return c.runners[name].Run(ctx, c.plan, name)
}

func (c crew) rollback(ctx context.Context, name string) error {
	_, err := c.runners[name].Rollback(ctx, c.plan, name)
	return err
}

// runUntil runs a machine's steps that come before an action in the plan.
func (c crew) runUntil(ctx context.Context, name, action string) error {
	last := ""
	for _, s := range c.plan.Steps {
		if s.Action == action {
			break
		}
		if s.Party == name {
			last = s.Name
		}
	}
	if last == "" {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r := *c.runners[name]
	r.Hook = func(point string) {
		if point == "after do "+last {
			cancel()
		}
	}
	if err := r.Run(ctx, c.plan, name); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// TestLateMaster: a master disappears before each of its steps. The others name it, finish without it, and
// take writes. It then joins, and has those writes.
func TestLateMaster(t *testing.T) {
	lab.System(t)
	t.Parallel()
	m := newMasters(t)
	for _, action := range []string{
		CheckMachine, Rebuild, Fence, Replace, Start, Resume,
	} {
		c := m.crew(m.begin())
		named := make(chan struct{})
		tell := sync.OnceFunc(func() { close(named) })
		c.runners["m1"].Say = func(line string) {
			if strings.Contains(line, "for m3") {
				tell()
			}
		}
		c.check(c.on(m.names, func(ctx context.Context, name string) error {
			if name != "m3" {
				return c.run(ctx, name)
			}
			if err := c.runUntil(ctx, name, action); err != nil {
				return err
			}
			select {
			case <-named:
			case <-ctx.Done():
			}
			err := c.runners["m2"].ContinueWithout(ctx, c.plan, m.names[1:])
			if fail.ExitCode(err) != fail.Unsafe {
				t.Errorf("without a quorum: got %v, want a refusal", err)
			}
			return c.runners["m2"].ContinueWithout(ctx, c.plan, []string{"m3"})
		}))
		m.serves("m2", "good")
		m.backUp() // the new cluster ID is known from now on
		m.put("since " + action)
		if action == Rebuild { // it boots with its old data
			c.check(m.hosts["m3"].Do(t.Context(), control.VerbBegin, "etcd.service"))
		}
		c.check(c.on([]string{"m3"}, c.run))
		m.serves("m3", "since "+action)
		m.each(control.VerbStop)
	}
}

// TestOtherData: a master that has built another revision, or another bump, stops the plan before any master
// is changed. A late one is refused alone.
func TestOtherData(t *testing.T) {
	t.Parallel()
	m := newMasters(t)
	before := m.allFiles()
	for i, change := range []func(*Basis){
		func(b *Basis) { b.Revision = 1 },
		func(b *Basis) { b.Bump *= 2 },
		func(b *Basis) { b.Bump *= 2 },
	} {
		c := m.crew(m.begin())
		site := siteOf(m.hosts["m3"], openRepo(t, m.dir))
		rebuild := site.do(func(j *job, ctx context.Context) error {
			change(&j.basis)
			j.Late = []string{"m3"} // past the store's record of the other masters' restores
			return j.rebuild(ctx)
		})
		c.runners["m3"].Actions[Rebuild] = plan.Action{Do: rebuild}
		c.check(c.on(m.names, func(ctx context.Context, name string) error {
			return c.runUntil(ctx, name, Rebuild)
		}))
		c.check(c.on(m.names[:2], func(ctx context.Context, name string) error {
			return c.runUntil(ctx, name, Fence)
		}))
		refused := slices.Clone(m.names)
		if i == 2 {
			c.check(c.runners["m1"].ContinueWithout(t.Context(), c.plan, []string{"m3"}))
			c.check(c.on(m.names[:2], c.run))
			refused = refused[2:]
		}
		for _, name := range slices.Backward(refused) {
			err := c.on([]string{name}, c.run)
			if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), "different data") ||
				m.hosts[name].PID() != 0 {
				t.Errorf("case %d on %s: got %v, want a refusal", i, name, err)
			}
		}
		if i < 2 {
			m.untouched("other data", before)
			c.check(c.on(m.names, c.rollback))
		}
	}
}

func (m *masters) allFiles() map[string]map[string]string {
	all := map[string]map[string]string{}
	for _, name := range m.names {
		all[name] = m.files(name)
	}
	return all
}
