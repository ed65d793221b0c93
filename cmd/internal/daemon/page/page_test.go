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

// TestModestSetup checks that the page remarks plain backups on etcd's disk.
func TestModestSetup(t *testing.T) {
	c := healthy()
	c.Backups.Unencrypted, c.Backups.OnEtcdDisk = true, true
	var b strings.Builder
	if err := Render(&b, modelOf(c)); err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]bool{"not encrypted": true, "On one disk": true, "Protected": false} {
		if strings.Contains(b.String(), text) != want {
			t.Errorf("%q is shown: %t", text, !want)
		}
	}
}

func TestKeptNoteIsText(t *testing.T) {
	c := healthy()
	c.Backups.Kept[0].Note = `<a href="x">before</a>`
	if got := rendered(t, modelOf(c)); !strings.Contains(got, "&lt;a href=&#34;x&#34;&gt;before&lt;/a&gt;") {
		t.Errorf("the page lacks the escaped note:\n%s", got)
	}
}

// TestLists checks that an imported archive hides no recent snapshot, and a frequent job no rare one.
func TestLists(t *testing.T) {
	c := healthy()
	for i := range 100 {
		file := Snapshot{ID: "file", At: now, Imported: true, FileTime: before(20 * time.Hour)}
		c.Backups.Snapshots = append(c.Backups.Snapshots, file)
		c.Runs = append(c.Runs, Run{Job: "snapshot", Ended: before(time.Duration(i) * time.Second)})
	}
	v := newClusterView(c, now, "")
	var ages []time.Duration
	for _, s := range v.Latest {
		ages = append(ages, now.Sub(s.Date())/time.Hour)
	}
	if !slices.Equal(ages, []time.Duration{1, 7, 13, 19, 20}) {
		t.Errorf("snapshots: %+v", v.Latest)
	}
	var jobs []string
	for _, r := range v.LastRuns {
		jobs = append(jobs, r.Job)
	}
	want := []string{"snapshot", "snapshot", "snapshot", "verify-bytes", "prune", "verify-deep"}
	if !slices.Equal(jobs, want) || !v.LastRuns[0].Ended.Equal(now) {
		t.Errorf("runs: %+v", v.LastRuns)
	}
}

// TestChartShowsShareOfQuota checks that the chart is as full as the database, however small that is.
func TestChartShowsShareOfQuota(t *testing.T) {
	for quota, want := range map[int64]string{
		1 << 40: "100.0,99.9", 8 << 30: "100.0,90.1", 2 << 30: "100.0,60.3", 800 << 20: "100.0,0.0",
		0: "100.0,50.0",
	} {
		c := healthy()
		for i := range c.Survey.Members {
			c.Survey.Members[i].Quota = quota
		}
		if g := newGrowth(c); !strings.HasSuffix(g.Line, " "+want) {
			t.Errorf("quota %d: the line is %s, want it to end at %s", quota, g.Line, want)
		}
		if got := strings.Contains(rendered(t, modelOf(c)), `class="scale quota"`); got != (quota > 0) {
			t.Errorf("quota %d: a dashed line is drawn: %t", quota, got)
		}
	}
}
