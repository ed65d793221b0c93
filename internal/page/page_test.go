package page

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/hint"
)

func rendered(t *testing.T, m Model) string {
	t.Helper()
	var b strings.Builder
	if err := Render(&b, m); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

// TestSize checks the figure of 1,000 snapshots and 5 gaps, and that far more stay within it too.
func TestSize(t *testing.T) {
	for snapshots, gaps := range map[int]int{1000: 5, 50_000: 5000} {
		c := degraded()
		c.Backups.Snapshots, c.Backups.Gaps = nil, nil
		for i := range snapshots {
			c.Backups.Snapshots = append(c.Backups.Snapshots, snapshotAt(time.Duration(i)*time.Hour))
		}
		for i := range time.Duration(gaps) {
			c.Backups.Gaps = append(c.Backups.Gaps, rangeOf((9*i+2)*time.Hour, (9*i+1)*time.Hour, "lost"))
			c.Backups.Windows = append(c.Backups.Windows, rangeOf((9*i+10)*time.Hour, (9*i+2)*time.Hour, ""))
		}
		c.Backups.Snapshots[900].Damaged = true
		got := rendered(t, modelOf(c))
		t.Logf("%d snapshots, %d gaps: %d bytes", snapshots, gaps, len(got))
		if n := strings.Count(got, `<rect class="gap"`); len(got) > 200_000 || n != min(gaps, 100) {
			t.Errorf("%d snapshots: %d bytes, %d gaps", snapshots, len(got), n)
		}
		if !strings.Contains(got, c.Backups.Snapshots[900].ID) {
			t.Errorf("%d snapshots: the neighbours of a damaged one hide it", snapshots)
		}
	}
	if n := len(rendered(t, hostile())); n > 200_000 {
		t.Errorf("hostile texts: %d bytes", n)
	}
}

func TestHeaders(t *testing.T) {
	w := httptest.NewRecorder()
	Handler(func() Model { return Model{} }).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/", nil))
	csp := w.Header().Get("Content-Security-Policy")
	if w.Code != http.StatusOK || !strings.HasPrefix(csp, "default-src 'none';") ||
		strings.Contains(csp, "unsafe") || !strings.Contains(csp, "frame-ancestors 'none'") ||
		w.Header().Get("X-Content-Type-Options") != "nosniff" ||
		w.Header().Get("Cache-Control") != "no-store" {
		t.Errorf("%d, %v", w.Code, w.Header())
	}
}

// TestAdvice checks that only commands that are shown exactly can be copied.
func TestAdvice(t *testing.T) {
	long := "steward " + strings.Repeat("x", maxText)
	got := adviceOf(Finding{
		Next: hint.F("wait; on m1: {steward doctor}; {steward a} >%s; steward unlisted; {%s}; {df -h}",
			"\nreboot", strings.Fields(long)),
	})
	want := []advice{
		{"wait", ""},
		{"on m1:", "steward doctor"},
		{"steward a >\nreboot", ""},
		{"steward unlisted", ""},
		{long, ""},
		{"", "df -h"},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}

// TestAxis checks that time runs from left to right, and that no date leaves the drawing.
func TestAxis(t *testing.T) {
	for _, span := range []time.Duration{5 * time.Minute, day, 400 * day} {
		a := axis{now, span}
		old, recent := a.position(before(span/2)), a.position(before(span/10))
		if a.position(time.Time{}) != 0 || old <= 0 || recent <= old || recent >= 1 ||
			a.position(now.AddDate(7000, 0, 0)) != 1 || len(a.ticks()) < 2 {
			t.Errorf("span %v: %v, %v, ticks %v", span, old, recent, a.ticks())
		}
	}
}

// TestModestSetup checks that the page remarks plain backups on etcd's disk, and scales its chart.
func TestModestSetup(t *testing.T) {
	c := healthy()
	c.Backups.Unencrypted, c.Backups.OnEtcdDisk = true, true
	for i := range c.Survey.Members {
		c.Survey.Members[i].Quota = 64 << 30
	}
	var b strings.Builder
	if err := Render(&b, modelOf(c)); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{"not encrypted": true, "On one disk": true, "Protected": false} {
		if strings.Contains(b.String(), text) != want {
			t.Errorf("%q is shown: %t", text, !want)
		}
	}
	if g := newGrowth(c); g.Top < g.Size || g.Top > 2*g.Size {
		t.Errorf("the chart of %d bytes ends at %d", g.Size, g.Top)
	}
}
