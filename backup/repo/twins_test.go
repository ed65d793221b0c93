package repo

import (
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/integration/repotest"
)

// TestTwins checks which of several backups with one ID counts: the one that a trusted host has signed, or
// else the first one. The others are implausible, with both names.
func TestTwins(t *testing.T) {
	m1, evil := repotest.NewHost(t, "m1"), repotest.NewHost(t, "evil")
	pinned, nobody := repotest.NewHost(t, "here").Policy(m1), repotest.NewHost(t, "here").Policy()
	line := object.Timeline{Cluster: repotest.ClusterA, Cut: 1}
	for name, c := range map[string]struct {
		first, second *trust.Policy
		reader        *trust.Policy
		counts        object.Revision
		why           string
	}{
		"nobody signs":              {nil, nil, nil, 5, "received first"},
		"the second is signed":      {evil.Policy(), m1.Policy(), pinned, 6, "trusted host has signed"},
		"the first is signed":       {m1.Policy(), evil.Policy(), pinned, 5, "trusted host has signed"},
		"by a host nobody pinned":   {evil.Policy(), m1.Policy(), nobody, 5, "received first"},
		"without a signature, late": {m1.Policy(), nil, m1.Policy(), 5, "trusted host has signed"},
	} {
		st := repotest.StoreOf(t)
		m, data := repotest.NewManifest(line, 5, repotest.Day)
		first := putAs(t, openAs(t, st, "main", c.first), m, data)
		twin, data := repotest.NewManifest(line, 6, repotest.Day.Add(time.Hour))
		twin.ID = m.ID
		twin.Object.Key = object.DataKey(line, 6, m.ID, true)
		second := putAs(t, openAs(t, st, "main", c.second), twin, data)

		got := catalog(t, openAs(t, st, "main", c.reader))
		if len(got.Entries) != 1 || got.Entries[0].Revision != c.counts {
			t.Errorf("%s: entries %+v, want only revision %d", name, got.Entries, c.counts)
			continue
		}
		used, other := object.ManifestKey(line, first.Revision, m.ID),
			object.ManifestKey(line, second.Revision, m.ID)
		if c.counts == second.Revision {
			used, other = other, used
		}
		found := got.Implausible
		if len(found) != 1 || found[0].Key != other || !strings.Contains(found[0].Problem, used+", which ") {
			t.Errorf("%s: implausible %+v, want %s because of %s", name, found, other, used)
		} else if !strings.Contains(found[0].Problem, c.why) {
			t.Errorf("%s: %s counts, want the reason %q: %s", name, used, c.why, found[0].Problem)
		}
	}
}
