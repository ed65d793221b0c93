package health

import (
	"testing"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
)

// TestNamesRecover: the rule decides, also where it names no command, as right after an election.
func TestNamesRecover(t *testing.T) {
	const command = "steward recover"
	later := hint.F("check again in a minute: {steward health}")
	for _, c := range []struct {
		severity    Severity
		kind        Kind
		recoverable bool
		want        string
	}{
		{Warning, "fault-tolerance", false, command},
		{Warning, "unreachable", false, command},
		{Critical, HistoryBreak, false, command},
		{Warning, "never-started", true, command},
		{Info, "peer-unreachable", true, later.String()},
		{Warning, "lag", false, later.String()},
	} {
		j := &judge{Input: Input{Recover: hint.F("{steward recover}")}}
		j.add(c.severity, c.kind, 0, draft{Next: later, Recoverable: c.recoverable})
		if f := j.found[0]; f.Next.String() != c.want || f.Commands[0].String() != "steward health" {
			t.Errorf("%s: got %q with %q, want %q", c.kind, f.Next, f.Commands, c.want)
		}
	}
}

// TestObstacleBeforeRecover: only a person removes an obstacle, unless it is a lost address.
func TestObstacleBeforeRecover(t *testing.T) {
	for id, want := range map[string]string{host.KubeletDown: "mount it", host.AddressChanged: "steward recover"} {
		obstacle := &host.Cause{ID: id, Remedy: hint.List("mount it")}
		j := &judge{Input: Input{Recover: hint.F("{steward recover}"), Obstacle: obstacle}}
		j.add(Critical, NoAnswer, 0, draft{})
		j.unite(CauseObstacle, obstacle.Next(), NoAnswer)
		if got := j.found[0].Next.String(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
