package daemon

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/cmd/internal/daemon/status"
)

func TestHealingIsAnnounced(t *testing.T) {
	began := time.Now()
	r := &healingReport{results: status.Healings(t.TempDir()), cluster: "main", since: began, after: time.Minute}
	for _, c := range []struct {
		after         time.Duration
		reason, cause string
		want          string
	}{
		{0, "", "", ""},
		{time.Minute, "Scheduled jobs are paused.", "", ""},
		{3 * time.Minute, "Scheduled jobs are paused.", "", "job-failing: the member is not healed: Scheduled"},
		{4 * time.Minute, "", "m1 has no data.", "member-healed: m1 has no data."},
		{6 * time.Minute, "", "", "member-healed"},
		{time.Hour, "", "", ""},
	} {
		now := began.Add(c.after)
		err := r.results.Record("main", c.reason, c.cause, now)
		got := ""
		for _, p := range r.problems("m1", now) {
			got += p.Kind + ": " + p.Text
		}
		if err != nil || !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("after %v: got %q, %v; want %q", c.after, got, err, c.want)
		}
	}
	silent := r.jobs(began.Add(3 * time.Hour))[0]
	if silent.Failing.IsZero() {
		t.Errorf("a unit that has stopped is %+v", silent)
	}
}
