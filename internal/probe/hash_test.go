package probe

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
)

// TestInTurn checks that no two voters are asked at once, unless one exceeds its share of the time.
func TestInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		start := time.Now()
		takes := []time.Duration{time.Second, 40 * time.Second, 2 * time.Second, time.Second}
		began := make([]time.Duration, len(takes))
		var voters []*asked
		for i := range takes {
			voters = append(voters, &asked{Answer: Answer{MemberID: uint64(i)}})
		}
		inTurn(ctx, voters, func(s *asked) {
			began[s.MemberID] = time.Since(start) / time.Second
			time.Sleep(takes[s.MemberID])
		})
		if !slices.Equal(began, []time.Duration{0, 1, 13, 15}) || time.Since(start) != 41*time.Second {
			t.Errorf("turns began at seconds %d, and ended after %v", began, time.Since(start))
		}
	})
}

// TestConfirmationTimesOut is a regression test: a round that timed out erased the difference that the round
// before had found.
func TestConfirmationTimesOut(t *testing.T) {
	for name, tc := range map[string]struct {
		first    *Hash // the second voter's has the sum 1
		timesOut bool
		want     *Hash
	}{
		"a difference stays":           {&Hash{Sum: 2}, true, &Hash{Sum: 2}},
		"a difference is refuted":      {&Hash{Sum: 2}, false, &Hash{Sum: 7}},
		"equal hashes prove no others": {&Hash{Sum: 1}, true, nil},
	} {
		voters := []*asked{{Answer: Answer{Hash: tc.first}}, {Answer: Answer{Hash: &Hash{Sum: 1}}}}
		keepingDifference(voters, func() {
			voters[0].Hash, voters[1].Hash = &Hash{Sum: 7}, &Hash{Sum: 7}
			if tc.timesOut {
				voters[0].Hash, voters[0].HashErr = nil, errHashTimeout
			}
		})
		if got := voters[0].Hash; !reflect.DeepEqual(got, tc.want) || got != nil && voters[0].HashErr != nil {
			t.Errorf("%s: got %v (%v), want %v", name, got, voters[0].HashErr, tc.want)
		}
		if stays := tc.timesOut && tc.want != nil; (voters[1].Hash.Sum == 1) != stays {
			t.Errorf("%s: the other voter has %v", name, voters[1].Hash)
		}
	}
}

// compactTwice returns the revision of the first compaction, once its hashes were compared.
func compactTwice(t *testing.T, c *lab.Cluster, a Access) (first int64) {
	t.Helper()
	cli := c.Client(t)
	var schedule HashSchedule
	for i := range 2 {
		put, err := cli.Put(t.Context(), "key", fmt.Sprint("value", i))
		if err == nil {
			_, err = cli.Compact(t.Context(), put.Header.Revision, clientv3.WithCompactPhysical())
		}
		if err != nil {
			t.Fatal(err)
		}
		lab.Eventually(t, 20*time.Second, "the schedule sees the compaction", func() error {
			schedule.Observe(look(t, 20*time.Second, a, Options{Metrics: true}))
			if schedule.newest != put.Header.Revision || schedule.voters != len(c.Members) {
				return fmt.Errorf("%+v", schedule)
			}
			return nil
		})
	}
	first = schedule.Next().Compaction
	lab.Eventually(t, 20*time.Second, "the kept hashes are compared", func() error {
		v := look(t, 20*time.Second, a, Options{Compaction: first})
		for _, a := range v.Answers {
			if !v.Hashed || a.Hash == nil || a.Hash.Revision != first || *a.Hash != *v.Answers[0].Hash {
				return fmt.Errorf("got %s", text(v))
			}
		}
		return nil
	})
	return first
}

// TestKeptHashes checks that members compute nothing for the comparison of a past compaction, even one that
// has lost its hash.
func TestKeptHashes(t *testing.T) {
	slow(t)
	for _, version := range lab.Versions() {
		t.Run(version, func(t *testing.T) {
			c := start(t, lab.EtcdOptions{Version: version, Members: 3, UnsafeNoFsync: true})
			a := Access{Endpoints: c.Endpoints(), Timeout: lab.Busy(5 * time.Second)}
			first := compactTwice(t, c, a)
			if counts := c.ComputedHashes(t); counts != 0 {
				t.Errorf("hashes computed for a past compaction: %d", counts)
			}
			c.Stop(2)
			c.Restart(t, 2)
			c.WaitHealthy(t)
			v := look(t, 20*time.Second, a, Options{Compaction: first})
			if counts := c.ComputedHashes(t); v.Hashed || v.Answers[0].Hash != nil || counts != 0 {
				t.Errorf("after a restart: computed %d, got %s", counts, text(v))
			}
			v = look(t, 20*time.Second, a, Options{Compaction: first, Hash: true})
			if h := v.Answers[2].Hash; !v.Hashed || h == nil || h.Revision <= first {
				t.Errorf("with Hash: got %s", text(v))
			}
		})
	}
}

func TestHashCompare(t *testing.T) {
	h := Hash{Revision: 9, Compact: 3, Sum: 1}
	for _, c := range []struct {
		other         Hash
		equal, differ bool
	}{
		{other: h, equal: true},
		{other: Hash{Revision: 9, Compact: 3, Sum: 2}, differ: true},
		{other: Hash{Revision: 9, Compact: 4, Sum: 2}},
		{other: Hash{Revision: 8, Compact: 3, Sum: 1}},
	} {
		if equal, differ := h.Compare(c.other); equal != c.equal || differ != c.differ {
			t.Errorf("%+v: equal %v, differ %v", c.other, equal, differ)
		}
	}
}

// TestHashTimeout: a plan that gave up on two hashes of 2 GB then found that no member answered.
func TestHashTimeout(t *testing.T) {
	for _, c := range []struct {
		options Options
		bytes   int64
		want    time.Duration
	}{
		{Options{Hash: true}, 1e6, 30 * time.Second},
		{Options{Hash: true, HashTimeout: 30 * time.Second}, 2e9, 2 * time.Minute},
		{Options{Hash: true, HashTimeout: time.Hour}, 2e9, time.Hour},
		{Options{Hash: true}, 1 << 62, 20 * time.Minute},
		{Options{Hash: true, Harmless: true, HashTimeout: time.Second}, 2e9, time.Second},
	} {
		first := &asked{Answer: Answer{MemberID: 1, DBInUse: c.bytes}}
		second := &asked{Answer: Answer{MemberID: 2, DBInUse: c.bytes}}
		learner := &asked{Answer: Answer{MemberID: 3, DBInUse: c.bytes, Learner: true}}
		// Neither a learner nor the second endpoint of a voter computes a hash.
		l := &looker{options: c.options, all: []*asked{first, second, second, learner}}
		if got := l.hashTimeout(); got != c.want {
			t.Errorf("%+v, two members of %d bytes: got %v, want %v", c.options, c.bytes, got, c.want)
		}
	}
}
