package health

import (
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// TestWithoutStore checks that advice begins with what needs no store, and names setup only where it must.
func TestWithoutStore(t *testing.T) {
	diverged := well(3)
	diverged.Answers[2].Hash = &probe.Hash{
		Revision: diverged.Answers[0].Hash.Revision, Compact: diverged.Answers[0].Hash.Compact, Sum: 4711,
	}
	at := " --endpoints " + well(1).Answers[0].Endpoint
	for _, c := range []struct {
		view        *probe.View
		kind        Kind
		first, last string
	}{
		{patterned(3, 0b100, ""), "fault-tolerance", "start etcd on m3; on its machine or a new one", "steward member replace m3" + at},
		{patterned(3, 0b100, ""), "unreachable", "on its host: steward doctor", "steward member replace m3" + at},
		{patterned(3, 0b110, ""), QuorumLost, "start etcd on", "steward restore survivor"},
		{patterned(3, 0b111, ""), NoAnswer, "on each master: steward doctor", "steward restore plan --from-file FILE"},
		{well(2), "fault-tolerance", "add a third one on a new machine, typed there: steward member add", ":2380" + at},
		{diverged, Divergence, "find out whose data is right", "steward member replace m3 --force 'its data differs'" + at},
	} {
		in := Input{Now: now, View: c.view, Backup: &Backup{}}
		accepted(t, string(c.kind), in)
		all := Judge(in)
		if !slices.ContainsFunc(all, func(f Finding) bool {
			return f.Kind == c.kind && strings.HasPrefix(f.Next.String(), c.first) &&
				strings.HasSuffix(f.Commands[len(f.Commands)-1].String(), c.last) &&
				!strings.Contains(f.Next.String(), "setup")
		}) {
			t.Errorf("want %s with %q ... %q, got %s", c.kind, c.first, c.last, list(all))
		}
	}
	got := new(judge).withoutStore(hint.F("{steward backup create}")).String()
	if got != "the next step needs a store: steward setup; steward backup create" {
		t.Errorf("a backup is advised as %q", got)
	}
}
