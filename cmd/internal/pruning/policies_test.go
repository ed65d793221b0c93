package pruning

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/integration/repotest"
)

const (
	daily90     = "retention: {daily: 90}"
	defaultText = "last 4, hourly 24, daily 7, weekly 4, monthly 12, any moment of 3d (UTC)"
	daily90Text = "last 4, hourly 24, daily 90, weekly 4, monthly 12, any moment of 3d (UTC)"
)

// publish stores a policy in the name of a host, with this machine's key.
func (m machine) publish(host, settings string, ago time.Duration) {
	m.Helper()
	cfg, err := config.ResolveText("test", []byte("clusters: [{"+settings+"}]"))
	m.must(err)
	m.must(Publish(m.Context(), m.repo, &cfg.Clusters[0], host, time.Now().Add(-ago)))
}

func TestPoliciesOfThoseThatPrune(t *testing.T) {
	m1 := newMachine(t, "")
	m2 := m1.another("m2")
	want := func(texts ...string) {
		t.Helper()
		if got, err := Policies(t.Context(), m1.repo, time.Now()); err != nil || !slices.Equal(got, texts) {
			t.Errorf("got %q, %v; want %q", got, err, texts)
		}
	}
	m1.publish("m1", daily90, 0)
	want("m1: " + daily90Text)
	m2.publish("m2", daily90, 0)
	want("m1, m2: " + daily90Text)
	m2.publish("m2", "", 0)
	want("m1: "+daily90Text, "m2: "+defaultText)
	for _, elsewhere := range []string{"prune: {schedule: never}", "prune: {host: m1}"} {
		m2.publish("m2", elsewhere, 0)
		want("m1: " + daily90Text)
	}
	m2.publish("m2", "", 4*time.Hour)
	want("m1: " + daily90Text)

	NoteDenied(t.Context(), m1.repo, time.Now())
	m1.publish("m1", daily90, 0)
	m2.publish("m2", "snapshot: {schedule: never}", 0)
	want("m2: " + defaultText)
}

func TestFirstPolicy(t *testing.T) {
	m1 := newMachine(t, "")
	m2, stranger, joiner := m1.another("m2"), m1.another("m1"), m1.another("m3")
	want := func(why, host string) {
		t.Helper()
		p, err := FirstPolicy(t.Context(), joiner.repo, []trust.Pin{m1.Pin(), m2.Pin()})
		m1.must(err)
		if p == nil && host != "" || p != nil && p.Host != host {
			t.Errorf("%s: got %+v, want that of %q", why, p, host)
		}
	}
	want("masters of 0.6.0", "")
	m2.publish("m2", "", 0)
	m1.publish("m1", daily90, time.Hour)
	want("two masters", "m1")

	doc := repotest.GetRaw(t, m1.repo.Store(), policyKey("m1"))
	m1.must(m1.repo.Store().Delete(t.Context(), policyKey("m1")))
	repotest.PutRaw(t, m1.repo.Store(), policyKey("m1"), repotest.Reseal(t, doc, `"daily": 90`, `"daily": 1`))
	want("a changed document", "m2")
	stranger.publish("m1", daily90, 0)
	want("a key that is not in the roster", "m2")
	stranger.repo.Trusting(nil)
	stranger.publish("m1", daily90, 0)
	want("no signature", "m2")
	m2.publish("m1", daily90, 0)
	want("in the name of another master", "m2")
	m1.publish("m1", daily90, -24*time.Hour)
	want("dated tomorrow", "m2")
	m1.publish("m1", daily90, 24*time.Hour)
	want("a master that has stopped", "m2")
	m2.publish("m2", "", 24*time.Hour)
	want("all have stopped", "m1")
	m1.publish("m1", "prune: {host: m2}", 24*time.Hour)
	want("the first leaves pruning to another", "m2")
}

// TestPruneKeepsWhatAnyKeeps checks that no machine removes a backup that another one is set to keep.
func TestPruneKeepsWhatAnyKeeps(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	settings := func() string {
		return fmt.Sprintf("retention: {last: %d, hourly: 0, daily: %d, weekly: %d, monthly: %d, within: %dh}",
			2+rng.IntN(3), rng.IntN(12), rng.IntN(4), rng.IntN(3), 1+rng.IntN(200))
	}
	for i := range 8 {
		own, other, ago := settings(), settings(), time.Duration(rng.IntN(100))*time.Hour
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			m1 := newMachine(t, own+turnOn)
			m1.backUpDaily(first, 1, 25)
			kept := func(settings string) (ids []object.SnapshotID) {
				cfg, err := config.ResolveText("test", []byte("clusters: [{"+settings+"}]"))
				m1.must(err)
				o := m1.optionsIn(0)
				o.Policy, o.DryRun, o.AllowLarge = cfg.Clusters[0].Policy(), true, true
				res, err := backup.Prune(t.Context(), o)
				m1.must(err)
				for _, f := range res.Keep {
					ids = append(ids, f.ID)
				}
				return ids
			}
			want := slices.Compact(slices.Sorted(slices.Values(append(kept(own), kept(other)...))))
			m1.another("m2").publish("m2", other, ago)
			m1.another("m3").publish("m3", daily90, 8*day)
			m1.another("m4").publish("m4", daily90+", prune: {schedule: never}", 0)
			m1.publish("m1", daily90, 0) // before its file was changed
			o := m1.optionsIn(0)
			o.AllowLarge = true
			_, err := Run(t.Context(), o)
			m1.must(err)
			var got []object.SnapshotID
			for _, e := range m1.catalog().Backups() {
				got = append(got, e.ID)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s beside %s: %d backups stay, want %d", own, other, len(got), len(want))
			}
		})
	}
}

// TestTypedRuleAndZone checks that a typed rule overrides the other machines, and that all use one zone.
func TestTypedRuleAndZone(t *testing.T) {
	m2 := newMachine(t, "").another("m2")
	m2.another("m1").publish("m1", "retention: {daily: 90, weekly: 9}, snapshot: {timezone: Asia/Tokyo}", 0)
	m2.another("m3").publish("m3", "snapshot: {timezone: America/Lima}", 0)
	o := m2.optionsIn(0)
	o.Host, o.Policy.Daily = "m2", 2
	m2.must(share(t.Context(), &o, []Rule{"daily"}))
	if o.Policy.Daily != 2 || o.Policy.Weekly != 9 || o.Location.String() != "Asia/Tokyo" {
		t.Errorf("got %s in %s", o.Policy, o.Location)
	}
}
