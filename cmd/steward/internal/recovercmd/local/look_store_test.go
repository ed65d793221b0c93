package local

import (
	"path/filepath"
	"slices"
	"testing"

	"etcd-steward/cmd/internal/incident"
	"etcd-steward/cmd/internal/restore/planner"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/statefile"
)

// TestFileOfOpenPlan: the name of a file means an open plan only until somebody replaces that file.
func TestFileOfOpenPlan(t *testing.T) {
	const typed = "--from-file F"
	dir := t.TempDir()
	l := &look{Session: &command.Session{Call: &command.Call{Flags: &command.Shared{StateDir: dir}}}}
	want := func(when string, isMeant bool) {
		t.Helper()
		var found incident.Plan
		l.describeConsent(t.Context(), &found, nil, &plan.Plan{ID: "P"}, &plan.Status{Finished: true})
		if slices.Contains(found.Points, typed) != isMeant {
			t.Errorf("%s: got the points %q", when, found.Points)
		}
	}
	fixture.Put(t, dir, "snapshot.db", "monday")
	forge.Must(0, statefile.Write(dir, "consent.json", planner.Consent{Plan: "P", Point: typed}))
	want("planned by restore plan", true)
	forge.Must(0, marksOf(l.Call).notePlan("P", Step{Point: typed, File: filepath.Join(dir, "snapshot.db")}))
	want("planned by recover", true)
	fixture.Put(t, dir, "snapshot.db", "tuesday")
	want("replaced", false)
}
