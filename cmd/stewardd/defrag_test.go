package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/planstore"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/load"
	"etcd-steward/internal/plan"
)

const wasted = 8 << 20

// fragment leaves free pages in every member's database.
func (r *rig) fragment() {
	r.t.Helper()
	var revision int64
	for range 40 {
		put, err := r.cli.Put(r.t.Context(), "large", strings.Repeat("v", wasted/32))
		if err != nil {
			r.t.Fatal(err)
		}
		revision = put.Header.Revision
	}
	if _, err := r.cli.Compact(r.t.Context(), revision, clientv3.WithCompactPhysical()); err != nil {
		r.t.Fatal(err)
	}
	// etcd counts pages as free only after further commits.
	lab.Eventually(r.t, time.Minute, "the pages are free", func() error {
		if _, err := r.cli.Put(r.t.Context(), "small", ""); err != nil {
			return err
		}
		if n := len(r.fragmented()); n < len(r.etcd.Members) {
			return fmt.Errorf("in %d members", n)
		}
		return nil
	})
}

// fragmented returns the status of the members that still have those pages. All must answer.
func (r *rig) fragmented() (all []*clientv3.StatusResponse) {
	r.t.Helper()
	for _, endpoint := range r.etcd.Endpoints() {
		st, err := r.cli.Status(r.t.Context(), endpoint)
		if err != nil || len(st.Errors) > 0 {
			r.t.Fatalf("%s: %v, %v", endpoint, st, err)
		}
		if st.DbSize-st.DbSizeInUse >= wasted {
			all = append(all, st)
		}
	}
	return all
}

func defragging(name, more string) settings {
	return settings{
		name: name, schedule: yearly, more: "  defrag: {schedule: 5s, min_reclaimable: 4MiB, " + more + "}",
	}
}

// TestScheduledDefrag kills a daemon at its first member, under writes. Two others finish the work once.
func TestScheduledDefrag(t *testing.T) {
	lab.System(t)
	r := newRigOf(t, lab.S3Options{}, lab.EtcdOptions{Members: 3})
	r.fragment()
	writer := load.Start(t, clientv3.Config{Endpoints: r.etcd.Endpoints(), TLS: r.etcd.TLSConfig(t)},
		load.Options{Rate: 20})
	killed := r.start(defragging("m1", "pause: 10m"))
	killed.awaitLog(3*time.Minute, "defragmenting ")
	killed.Kill()
	if !regexp.MustCompile(`(?s)backup done[^\n]*job=defrag.*defragmenting `).MatchString(killed.log()) {
		t.Errorf("want a backup first:\n%s", killed.log())
	}
	writer.Await(t, 20)
	leads := func(st *clientv3.StatusResponse) bool { return st.Leader == st.Header.MemberId }
	if left := r.fragmented(); len(left) < 2 || !slices.ContainsFunc(left, leads) {
		t.Errorf("want the leader and another member left: %v", left)
	}

	m2, m3 := r.start(defragging("m2", "pause: 1s")), r.start(defragging("m3", "pause: 1s"))
	lab.Eventually(t, 3*time.Minute, "one daemon has finished", func() error {
		if n := strings.Count(m2.log()+m3.log(), "msg=defragmented"); n != 1 {
			return fmt.Errorf("%d have", n)
		}
		return nil
	})
	if left := r.fragmented(); len(left) > 0 {
		t.Errorf("not defragmented: %v", left)
	}
	writer.Await(t, 20)
	if lost := writer.Stop().Lost(t, r.cli); len(lost) > 0 {
		t.Errorf("acknowledged and lost: %v", lost)
	}
}

func TestScheduledDefragNeedsAllMembers(t *testing.T) {
	r := newRigOf(t, lab.S3Options{}, lab.EtcdOptions{Members: 3})
	r.fragment()
	r.etcd.Members[2].Proc.Kill()
	for _, least := range []string{"4MiB", "1GiB"} { // with the second, the others have nothing to reclaim
		s := defragging(least, "pause: 1s")
		s.more, s.prefix = strings.Replace(s.more, "4MiB", least, 1), least
		d := r.start(s)
		d.awaitLog(time.Minute, "attempt failed.*job=defrag.*"+r.etcd.Members[2].Name)
		if strings.Contains(d.log(), "defragmenting ") {
			t.Errorf("defragmented beside a dead member:\n%s", d.log())
		}
		d.Kill()
	}
}

func TestScheduledDefragYields(t *testing.T) {
	r, ctx := newRig(t, lab.S3Options{}), t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	r.fragment()
	p, err := plan.New(plan.Plan{
		Kind: "test", Title: "wait", Cluster: "cdf818194e3a8c32", Made: time.Now(), MadeBy: "m9",
		Steps: []plan.Step{{Name: "wait", Party: "m9", Action: "wait", Text: "wait", State: "waited"}},
	})
	must(err)
	plans := planstore.Open(r.repo("lab"), t.TempDir(), t.Logf)
	runner, err := plans.Runner(ctx, p, plan.Actions{"wait": {
		Do: func(context.Context, *plan.Task) error { return nil },
	}})
	must(err)
	must(runner.Open(ctx, p))
	s := defragging("m1", "allow_single_member: true")
	s.more = strings.Replace(s.more, "5s", "1s", 1)
	d := r.start(s)
	d.awaitLog(time.Minute, "attempt failed.*job=defrag.*"+p.ID+" is open")

	pause := coord.Pause{Host: "m9", At: time.Now(), Until: time.Now().Add(time.Hour), Reason: "disks"}
	must(r.repo("lab").Marks().PutPause(ctx, pause))
	d.awaitMetric(time.Minute, "steward_paused_until_timestamp_seconds", func(v float64) bool { return v > 0 })
	must(runner.Run(ctx, p, "m9"))
	before := len(d.log())
	lab.Eventually(t, time.Minute, "a tick after the plan is postponed", func() error {
		if since := d.log()[before:]; !regexp.MustCompile("tick postponed.*job=defrag").MatchString(since) {
			return errors.New(since)
		}
		return nil
	})
	if len(r.fragmented()) == 0 {
		t.Fatalf("defragmented during a plan or a pause:\n%s", d.log())
	}
	pause.Until = pause.At
	must(r.repo("lab").Marks().PutPause(ctx, pause))
	d.awaitLog(time.Minute, "msg=defragmented")
}

func TestScheduledDefragOfSingleMember(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	r.fragment()
	d := r.start(defragging("m1", "allow_single_member: false"))
	d.awaitMetric(3*time.Minute, "steward_job_failures_total", func(v float64) bool { return v > 0 },
		"task=defrag", "reason=refused")
	d.term()

	late := defragging("m2", "allow_single_member: true")
	late.more = strings.Replace(late.more, "5s", time.Now().UTC().Add(-2*time.Hour).Format("4 15 * * *"), 1)
	late.prefix = "late"
	d = r.start(late)
	d.awaitLog(3*time.Minute, "not caught up")
	d.term()
	if len(r.fragmented()) == 0 {
		t.Fatal("defragmented without consent, or two hours late")
	}

	d = r.start(defragging("m1", "allow_single_member: true"))
	d.awaitLog(3*time.Minute, "nothing to defragment")
	if len(r.fragmented()) > 0 {
		t.Error("not defragmented")
	}
}
