package healthcmd

import (
	"testing"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
)

// TestLeadsWithRecoverAfterElection: if the stopped member was the leader, no replacement is advised yet.
func TestLeadsWithRecoverAfterElection(t *testing.T) {
	const later = "check again in a minute: steward health"
	r := healthReport{Recover: hint.F("{steward recover}"), Findings: []health.Finding{
		{Kind: "fault-tolerance", Severity: health.Warning, Next: "start etcd on m3; " + later},
		{Kind: "unreachable", Severity: health.Warning, Next: "on its host: steward doctor; " + later},
		{Kind: "members-differ", Severity: health.Warning, Next: later},
		{Kind: health.HistoryBreak, Severity: health.Critical, Next: "stop that etcd"},
		{Kind: health.NoAnswer, Severity: health.Critical, Cause: health.CauseObstacle, Next: "mount it"},
	}}
	r.keepFirstAdvice()
	for i, want := range []string{"steward recover", "steward recover", later, "steward recover", "mount it"} {
		if f := r.Findings[i]; f.Next != want {
			t.Errorf("%s: got %q, want %q", f.Kind, f.Next, want)
		}
	}
}
