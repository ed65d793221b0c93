package daemon

import (
	"log/slog"
	"testing"
	"time"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/probe"
)

// TestPublishFindings checks that findings are stored when they change and once an hour, and never without a
// recent survey.
func TestPublishFindings(t *testing.T) {
	r, err := repo.Open(t.Context(), repotest.StoreOf(t), "main")
	if err != nil {
		t.Fatal(err)
	}
	p := &publisher{cluster: &cluster{
		name: "main", host: "m1", repo: repository{Repo: r}, cfg: &config.Cluster{}, maxAge: time.Hour,
		log: slog.New(slog.DiscardHandler), health: newHealthState(), pulse: newPulse(),
		state: newState().cluster("main"),
	}}
	began := time.Now().Add(-24 * time.Hour)
	for _, step := range []struct {
		after        time.Duration
		survey, want string // texts of a finding
		severity     health.Severity
	}{
		{after: 0},
		{time.Second, "slow", "slow", health.Warning},
		{2 * time.Second, "dead", "slow", health.Critical},
		{time.Minute, "dead", "dead", health.Critical},
		{2 * time.Minute, "dead for 2m", "dead", health.Critical},
		{2 * time.Hour, "dead for 2h\x1b", "dead for 2h ", health.Critical},
		{after: 4 * time.Hour, want: "dead for 2h "},
	} {
		now, last := began.Add(step.after), p.stored.At
		if step.survey != "" {
			p.health.recordSurvey(&probe.View{At: now},
				[]health.Finding{{Severity: step.severity, Kind: health.NoAnswer, Text: step.survey}}, nil)
		}
		p.publishIfDue(t.Context(), now)
		all, unusable, err := r.Marks().Findings(t.Context())
		got := ""
		if len(all) == 1 && all[0].BackupMaxAge == 3600 {
			got = all[0].Findings[0].Text
		}
		if got != step.want || len(unusable) > 0 || err != nil ||
			step.survey == "" && !p.stored.At.Equal(last) {
			t.Fatalf("after %v: %+v, %v, %v; want %q", step.after, all, unusable, err, step.want)
		}
	}
}
