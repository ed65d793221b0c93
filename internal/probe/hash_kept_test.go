package probe

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// large is a cluster that must not be asked for a new hash.
type large struct {
	*lab.Cluster
	t *testing.T
}

func startLarge(t *testing.T, version string, members int, args ...string) large {
	slow(t)
	c := start(t, lab.EtcdOptions{Version: version, Members: members, UnsafeNoFsync: true, ExtraArgs: args})
	c.FillLarge(t)
	return large{c, t}
}

func (c large) put(key, value string) int64 {
	resp, err := c.Client(c.t).Put(c.t.Context(), key, value)
	if err != nil {
		c.t.Fatal(err)
	}
	return resp.Header.Revision
}

func (c large) compact(at int64, o ...clientv3.CompactOption) int64 {
	if _, err := c.Client(c.t).Compact(c.t.Context(), at, o...); err != nil {
		c.t.Fatal(err)
	}
	return at
}

// await surveys until so many voters have a hash of a revision, and the view's text has the reason. No survey
// may make a member compute a hash.
func (c large) await(o Options, voters int, revision int64, reason string) (v *View) {
	c.t.Helper()
	o.Hash, o.Harmless = true, true
	access := Access{Endpoints: c.Endpoints(), Timeout: lab.Busy(5 * time.Second)}
	for _, o.Metrics = range []bool{false, true} { // in turn, and all at once
		lab.Eventually(c.t, time.Minute, fmt.Sprint(voters, " hashes of ", revision, " ", reason), func() error {
			v = look(c.t, time.Minute, access, o)
			if n, at := v.Compared(); n != voters || at != revision || !strings.Contains(text(v), reason) {
				return errors.New(text(v))
			}
			return nil
		})
	}
	if n := c.ComputedHashes(c.t); n != 0 || !v.Kept {
		c.t.Fatalf("%d hashes were computed: %s", n, text(v))
	}
	return v
}

func TestHarmless(t *testing.T) {
	versions := lab.Versions()
	if lab.Soaking() {
		versions = append(versions, lab.Early)
	}
	for _, version := range versions {
		t.Run(version, func(t *testing.T) {
			c, physical := startLarge(t, version, 3), clientv3.WithCompactPhysical()
			first := c.put("key", "the original")
			c.await(Options{}, 0, 0, "never compacted")
			c.await(Options{Compaction: first}, 0, 0, "never compacted")
			c.await(Options{}, 3, c.compact(first, physical), "")
			if _, err := c.Client(t).Compact(t.Context(), first); err == nil {
				t.Fatal("compacted twice") // etcd counts the request all the same
			}
			c.await(Options{}, 3, first, "")
			c.await(Options{Unkept: first}, 0, 0, "no hash kept")

			odd := (c.Leader(t) + 1) % 3
			c.Diverge(t, odd, "the original")
			c.await(Options{Compaction: first}, 2, first, "not compacted since its start")
			differs := func(v *View) {
				if _, differ := v.Answers[odd].Hash.Compare(*v.Answers[(odd+1)%3].Hash); !differ {
					t.Errorf("the diverged member was not found: %s", text(v))
				}
			}
			second := c.compact(c.put("other", "1"), physical)
			differs(c.await(Options{Compaction: first}, 3, second, ""))

			third := c.put("compact_rev_key", fmt.Sprint(second)) // as Kubernetes does
			c.put("compact_rev_key", fmt.Sprint(third))
			c.compact(third, physical)
			differs(c.await(Options{}, 3, second, ""))
		})
	}
}

// TestHarmlessWhileCompacting asks during a compaction, and after the member has resumed it.
func TestHarmlessWhileCompacting(t *testing.T) {
	c := startLarge(t, "3.6", 1, "--compaction-batch-limit=20", "--compaction-sleep-interval=1h")
	first := c.compact(10, clientv3.WithCompactPhysical()) // within one batch
	c.compact(c.put("key", "1"))
	c.await(Options{}, 0, 0, ErrCompacting.Error())
	c.await(Options{Compaction: first}, 1, first, "")
	c.Kill(0)
	c.Cluster = lab.StartEtcdOn(t, "3.6", c.DataDir(0))
	lab.Eventually(t, time.Minute, "the compaction is finished", func() error {
		v := c.await(Options{Compaction: first}, 0, 0, "not compacted since its start")
		if got := v.Answers[0].Metrics.Compactions; got.Finished != 1 {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
}

func TestDoubtNewest(t *testing.T) {
	for want, change := range map[string]func(*Answer){
		"<nil>":           func(*Answer) {},
		"3.4.37 keeps no": func(a *Answer) { a.Version = "3.4.37" },
		"3.5.4 keeps no":  func(a *Answer) { a.Version = "3.5.4" },
		"metrics":         func(a *Answer) { a.Metrics = nil },
		"from the leader": func(a *Answer) { a.Metrics.Compactions.Replaced = true },
		"may overlap":     func(a *Answer) { a.Metrics.Compactions.Took = 50 * time.Minute },
	} {
		a := &Answer{Version: "3.5.7", Metrics: &Metrics{
			Compacted: 9, Started: time.Unix(0, 0),
			Compactions: Compactions{Requested: 2, Begun: 2, Finished: 2, Last: time.Unix(3600, 0)},
		}}
		if change(a); !strings.Contains(fmt.Sprint(a.doubtNewest()), want) {
			t.Errorf("got %v, want %s", a.doubtNewest(), want)
		}
	}
}
