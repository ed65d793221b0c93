package plan_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
)

// keepLines shortens m1's journal, as a disk does that drops writes. It returns the journal's path.
func keepLines(t *testing.T, r *plan.Runner, p *plan.Plan, n int) string {
	t.Helper()
	name := filepath.Join(r.Dir, p.ID, "journal-m1.log")
	text, err := os.ReadFile(name)
	lines := slices.Collect(strings.Lines(string(text)))
	if err = errors.Join(err, os.WriteFile(name, []byte(strings.Join(lines[:n], "")), 0o600)); err != nil {
		t.Fatal(err)
	}
	return name
}

// TestLostWrites checks that a plan does not continue silently after steps that the disk has lost. The
// journal has a line for the claim, and two for each step that is done or undone.
func TestLostWrites(t *testing.T) {
	t.Parallel()
	for lines := range 6 {
		pl, ctx := filePlace(t), t.Context()
		p, r := pl.opened(t, "a m1", "b m1", "z m9"), pl.on(t, "m1")
		together(t, pl, p, "m1")
		keepLines(t, r, p, lines)
		warned := false
		r.Say = func(line string) { warned = warned || strings.Contains(line, "lost writes") }
		if err := r.Run(ctx, p, "m1"); lines >= 2 && lines < 5 {
			wantCode(t, err, fail.Unsafe, "the disk has lost writes", "steward plan rollback")
		} else if err != nil || warned != (lines < 2) {
			t.Errorf("with %d lines: got %v, warned: %v", lines, err, warned)
		}
		if _, err := r.Rollback(ctx, p, "m1"); err != nil {
			t.Fatal(err)
		}
		wantRolledBack(t, pl, p)
		if lines < 5 {
			continue
		}
		name := keepLines(t, r, p, 6)
		_, err := r.Rollback(ctx, p, "m1")
		wantCode(t, err, fail.Unsafe, `undo "b", "a" by hand`, "the disk has lost writes", name)
		err = os.Rename(name, name+".old")
		if _, again := r.Rollback(ctx, p, "m1"); err != nil || again != nil {
			t.Errorf("after the hint was followed: %v, %v", err, again)
		}
	}
}

// TestLostWritesOfDonePlan checks that the hint does not suggest a rollback, which a done plan refuses.
func TestLostWritesOfDonePlan(t *testing.T) {
	t.Parallel()
	pl := filePlace(t)
	p, r := pl.opened(t, "a m1", "b m1"), pl.on(t, "m1")
	together(t, pl, p, "m1")
	keepLines(t, r, p, 3)
	wantCode(t, r.Run(t.Context(), p, "m1"), fail.Unsafe, "the disk has lost writes", "make a new plan")
	_, err := r.Rollback(t.Context(), p, "m1")
	wantCode(t, err, fail.Unsafe)
	if err := r.Open(t.Context(), sample(t, "c m1")); err != nil {
		t.Errorf("after the hint was followed: %v", err)
	}
}

// TestJournalIsReadBack checks that a run stops at a line that cannot be read back, and that it resumes.
// Foreign bytes take the line's place, as a disk's old content does. TestPowerCuts has the real disk.
func TestJournalIsReadBack(t *testing.T) {
	t.Parallel()
	for line, done := range [][]string{nil, nil, {"a"}, {"a"}, {"a", "b"}} {
		pl, seen := filePlace(t), 0
		p, r := pl.opened(t, "a m1", "b m1"), pl.on(t, "m1")
		r.Hook = func(point string) {
			if !strings.HasPrefix(point, "before local ") {
				return
			}
			if seen++; seen != line+1 {
				return
			}
			name := filepath.Join(r.Dir, p.ID, "journal-m1.log")
			text, err := os.ReadFile(name)
			text = append(text, "old\nblock\n"...)
			if err = errors.Join(err, os.WriteFile(name, text, 0o600)); err != nil {
				t.Error(err)
			}
		}
		wantCode(t, r.Run(t.Context(), p, "m1"), fail.Failed, "the disk has lost writes", "the same command")
		pl.world.want(t, done...)
		together(t, pl, p, "m1")
		pl.world.want(t, "a", "b")
	}
}
