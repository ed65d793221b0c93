package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/planstore"
	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/plan"
)

// TestPlannedRestore lets a plan stop etcd. The daemon restarts meanwhile, and then the step fails.
func TestPlannedRestore(t *testing.T) {
	r, hook, pings := newRig(t, lab.S3Options{}), newWebhook(t), newWebhook(t)
	r.write("notify-urls", "generic+"+hook.URL, 0o600)
	r.write("ping-url", pings.URL, 0o600)
	credentials := "CREDENTIALS_DIRECTORY=" + r.dir
	d := r.prepare(settings{
		name: "a", schedule: yearly, changes: "flush: 1s", top: "notify: {after: 1s}",
		more: "  health: {interval: 1s}",
	})
	d.run() // without the URLs: the first backup can take longer than notify.after
	d.awaitLog(time.Minute, "backup done")
	d.term()
	d.run(credentials)
	d.awaitRecorded(time.Minute, r.put(3))

	p := forge.Must(plan.New(plan.Plan{
		Kind: "restore", Title: "a test", Cluster: "cdf818194e3a8c32", Made: time.Now(), MadeBy: "m7",
		Steps: []plan.Step{{Name: "fence-m7", Party: "m7", Action: "fence", Text: "stop etcd"}},
	}))
	errDisk := errors.New("the disk is full")
	fence := func(context.Context, *plan.Task) error {
		r.etcd.Kill(0)
		hook.await(t, "INFO plan-running")
		d.term()
		d.run(credentials)
		d.awaitMetric(time.Minute, "steward_health_quorum", is(0))
		time.Sleep(3 * time.Second) // three times notify.after
		if text := hook.text(); strings.Contains(text, "CRITICAL") {
			t.Fatalf("paged:\n%s", text)
		}
		d.awaitMetric(time.Minute, "steward_plan_running", is(1))
		pings.awaitMore(t, 3)
		if text := hook.text(); strings.Count(text, "INFO plan-running") != 1 || !strings.Contains(text, "m7 ") {
			t.Errorf("want one message that names m7:\n%s", text)
		}
		return errDisk
	}
	stored := r.repo("")
	runner := &plan.Runner{
		Board: stored.Plans(plan.DocumentKind), Machine: plan.Machine{ID: "1", Host: "m7"}, Dir: t.TempDir(),
		Lock: planstore.NewLock(stored.Store(), "m7", time.Minute), Actions: plan.Actions{"fence": {Do: fence}},
	}
	if err := runner.Open(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if err := runner.Run(t.Context(), p, "m7"); !errors.Is(err, errDisk) {
		t.Fatal(err)
	}
	hook.await(t, "CRITICAL no-answer since")
	d.awaitMetric(time.Minute, "steward_plan_running", is(0))
	pings.expectSilence(t)
	d.term()
	if text := hook.text(); strings.Contains(text, "steward recover") ||
		!strings.Contains(text, "next: steward plan status "+p.ID) {
		t.Errorf("the advice is not to look at the plan:\n%s", text)
	}
	t.Log(hook.text())
}
