package local

import (
	"path/filepath"
	"slices"
	"testing"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/integration/fixture"
	"etcd-steward/integration/forge"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/plan"
	"etcd-steward/restore/planner"
)

// TestFileOfOpenPlan: the name of a file means an open plan only until somebody replaces that file.
func TestFileOfOpenPlan(t *testing.T) {
	const typed = "--from-file F"
	dir := t.TempDir()
	l := &look{Session: &session.Session{Flags: &session.Flags{StateDir: dir}}}
	want := func(when string, isMeant bool) {
		t.Helper()
		var found recovery.Plan
		l.describeConsent(t.Context(), &found, nil, &plan.Plan{ID: "P"}, &plan.Status{Finished: true})
		if slices.Contains(found.Points, typed) != isMeant {
			t.Errorf("%s: got the points %q", when, found.Points)
		}
	}
	fixture.Put(t, dir, "snapshot.db", "monday")
	forge.Must(0, atomicfile.WriteState(dir, "consent.json", planner.Consent{Plan: "P", Point: typed}))
	want("planned by restore plan", true)
	forge.Must(0, marksOf(l.Session).notePlan("P", request{Typed: typed, File: filepath.Join(dir, "snapshot.db")}))
	want("planned by recover", true)
	fixture.Put(t, dir, "snapshot.db", "tuesday")
	want("replaced", false)
}
