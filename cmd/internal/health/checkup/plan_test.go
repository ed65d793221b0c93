package checkup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/probe"
)

// TestUnreadPlan: health names a plan that it cannot read, instead of taking it for none.
func TestUnreadPlan(t *testing.T) {
	s := newStock(t)
	dir := filepath.Join(s.dir, "coordination/plans")
	s.must(os.MkdirAll(dir, 0o700))
	for _, pointer := range []string{"", "junk", `{"plan":"restore-0123456789abcdef"}`} {
		if pointer != "" {
			s.must(os.WriteFile(filepath.Join(dir, "open.json"), []byte(pointer), 0o600))
		}
		b := &health.Backup{Configured: true}
		b.Upkeep.Plan = openPlan(t.Context(), s.Repo)
		report := health.Examine(health.Input{View: &probe.View{}, Backup: b})
		if strings.Contains(report.NotChecked(), "a plan is open") != (pointer != "") {
			t.Errorf("%q: not checked is %q", pointer, report.NotChecked())
		}
		for _, f := range report.Findings {
			if f.Kind == "plan-open" {
				t.Errorf("%q: got %+v", pointer, f)
			}
		}
	}
}
