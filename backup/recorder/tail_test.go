package recorder

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// message returns a watch's message with whole revisions, or a fragment of one. A number twice in a row means
// two events of one revision.
func message(t *testing.T, fragment bool, revs ...int64) *WatchResponse {
	t.Helper()
	m := &etcdserverpb.WatchResponse{
		Header:   &etcdserverpb.ResponseHeader{ClusterId: 1, Revision: 1 << 40},
		Fragment: fragment,
	}
	for i, rev := range revs {
		kv := &mvccpb.KeyValue{
			Key: []byte{'k', byte(i)}, CreateRevision: rev, ModRevision: rev, Version: 1,
			Value: []byte(time.Duration(rev).String()),
		}
		ev := &mvccpb.Event{Kv: kv}
		if rev%7 == 3 {
			ev = &mvccpb.Event{Type: mvccpb.Event_DELETE, Kv: &mvccpb.KeyValue{Key: kv.Key, ModRevision: rev}}
		}
		m.Events = append(m.Events, ev)
	}
	return parsed(t, m)
}

func progress(t *testing.T, rev int64) *WatchResponse {
	t.Helper()
	return parsed(t, &etcdserverpb.WatchResponse{Header: &etcdserverpb.ResponseHeader{
		ClusterId: 1,
		Revision:  rev,
	}})
}

func parsed(t *testing.T, m *etcdserverpb.WatchResponse) *WatchResponse {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	r := new(WatchResponse)
	if err := r.Parse(b); err != nil {
		t.Fatal(err)
	}
	return r
}

func newTail(t *testing.T, have object.Revision) *tail {
	t.Helper()
	l := &tail{buf: buffer{dir: t.TempDir(), limit: 200}}
	if err := l.restart(have); err != nil {
		t.Fatal(err)
	}
	l.resume(max(1, have), fingerprint{})
	return l
}

// revisions returns how many events of each whole revision the tail holds.
func revisions(t *testing.T, l *tail) map[int64]int {
	t.Helper()
	out := map[int64]int{}
	for r, err := range changelog.Records(l.buf.Section(0, l.length)) {
		if err != nil {
			t.Fatal(err)
		}
		if r.Kind == changelog.KindEvent {
			main, sub := int64(r.Event.Revision), r.Event.Sub
			if int(sub) != out[main] {
				t.Fatalf("event %d of revision %d has number %d", out[main], main, sub)
			}
			out[main]++
		}
	}
	return out
}

// TestTailRules: every way in which a watch can be wrong is refused, and correct messages are accepted.
func TestTailRules(t *testing.T) {
	type step struct {
		r    *WatchResponse
		want string // a part of the error; "" is none
	}
	for name, steps := range map[string][]step{
		"in order": {
			{message(t, false, 11), ""},
			{message(t, false, 12, 12, 13), ""},
			{progress(t, 13), ""},
			{message(t, false, 14), ""},
		},
		"what is recorded first": {{message(t, false, 10, 11), ""}, {message(t, false, 12), ""}},
		"a hole": {
			{message(t, false, 11), ""},
			{message(t, false, 13), "omitted revisions 12 to 12"},
		},
		"a hole at first": {{message(t, false, 15), "omitted revisions 11 to 14"}},
		"a hole by progress": {
			{message(t, false, 11), ""},
			{progress(t, 14), "omitted revisions 12 to 14"},
		},
		"a repeat": {{message(t, false, 11), ""}, {message(t, false, 11), "revision 11 again"}},
		"a step back": {
			{message(t, false, 11, 12), ""},
			{message(t, false, 11), "revision 11 again, after 12"},
		},
		"a revision in two": {
			{message(t, false, 11, 12), ""},
			{message(t, false, 12, 13), "revision 12 again"},
		},
		"fragments": {
			{message(t, true, 11, 12), ""},
			{message(t, true, 12, 12), ""},
			{message(t, false, 12, 13), ""},
		},
		"progress in a fragment": {
			{message(t, true, 11, 12), ""},
			{progress(t, 12), "in the middle of revision 12"},
		},
		"a member that lags": {
			{message(t, false, 11, 12), ""},
			{progress(t, 9), ""},
			{message(t, false, 13), ""},
		},
		"back in one message": {{message(t, false, 11, 12, 11), "revision 11 again"}},
	} {
		t.Run(name, func(t *testing.T) {
			l := newTail(t, 10)
			for i, s := range steps {
				err := l.addResponse(s.r, time.Now())
				if s.want == "" && err != nil || s.want != "" &&
					(err == nil || !strings.Contains(err.Error(), s.want)) {
					t.Fatalf("step %d: got %v, want %q", i, err, s.want)
				}
			}
		})
	}
}

// TestTailBreaks: however a watch is split into messages, interrupted and restarted, each revision is
// recorded once, whole and in order.
func TestTailBreaks(t *testing.T) {
	rng := rand.New(rand.NewPCG(lab.Seed(t), 0))
	for range 100 {
		var history []int64 // the revision of each event
		for rev := int64(2); rev < 60; rev++ {
			for range 1 + rng.IntN(3)*rng.IntN(3) {
				history = append(history, rev)
			}
		}
		l := newTail(t, 1)
		for l.have < 59 {
			from := max(1, l.have-object.Revision(rng.Int64N(5)))
			l.resume(from, fingerprint{})
			var rest []int64
			for _, rev := range history {
				if rev >= int64(from) {
					rest = append(rest, rev)
				}
			}
			for len(rest) > 0 && rng.IntN(4) > 0 {
				n := 1 + rng.IntN(min(len(rest), 10))
				whole := n == len(rest) || rest[n] != rest[n-1]
				if err := l.addResponse(message(t, !whole, rest[:n]...), time.Now()); err != nil {
					t.Fatal(err)
				}
				rest = rest[n:]
			}
			l.rollback()
		}
		got := revisions(t, l)
		want := map[int64]int{}
		for _, rev := range history {
			want[rev]++
		}
		if len(got) != len(want) || l.first != 2 || l.events != int64(len(history)) {
			t.Fatalf("got %d revisions from %d with %d events, want %d with %d", len(got), l.first, l.events,
				len(want), len(history))
		}
		for rev, n := range want {
			if got[rev] != n {
				t.Fatalf("revision %d has %d events, want %d", rev, got[rev], n)
			}
		}
	}
}

// TestTailCheck: a noted revision is recognised, and another history of the same revisions is not mistaken
// for it.
func TestTailCheck(t *testing.T) {
	l := newTail(t, 10)
	if err := l.addResponse(message(t, false, 11, 12, 12), time.Now()); err != nil {
		t.Fatal(err)
	}
	check, err := l.fingerprint()
	if err != nil || check.Revision != 12 {
		t.Fatalf("got %+v, %v", check, err)
	}
	again := func(r *WatchResponse, from object.Revision) error {
		l := newTail(t, 13)
		l.resume(from, check)
		return l.addResponse(r, time.Now())
	}
	if err := again(message(t, false, 11, 12, 12, 13, 14), 11); err != nil {
		t.Fatalf("the same history: %v", err)
	}
	var other *troubleError
	if err := again(message(t, false, 12, 13, 14), 12); !errors.As(err, &other) ||
		other.trouble != historyChanged || other.rev != 12 {
		t.Fatalf("an event less: got %v", err)
	}
	if err := again(message(t, false, 11, 11, 12, 12, 13), 11); !errors.As(err, &other) ||
		other.trouble != historyChanged {
		t.Fatalf("other keys: got %v", err)
	}
	if err := again(message(t, false, 13, 14), 12); !errors.As(err, &other) || other.trouble != uncompared {
		t.Fatalf("a revision that compaction has emptied: %v", err)
	}
}

// TestTailMarks: marks are 100 ms apart while events come, never go back, have the time of the last event
// before a pause, and cover quiet times. A revision that may have come late has only the time of its sample.
func TestTailMarks(t *testing.T) {
	l := newTail(t, 10)
	begin := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	at := func(ms int) time.Time { return begin.Add(time.Duration(ms) * time.Millisecond) }
	for _, s := range []struct {
		ms      int
		sampled object.Revision
		r       *WatchResponse
	}{
		{-100, 10, nil},
		{0, 0, message(t, false, 11)},
		{50, 0, message(t, false, 12)},
		{120, 0, message(t, false, 13)},
		{-500, 0, message(t, false, 14)}, // the clock went back
		{130, 0, message(t, false, 15)},
		{900, 15, nil},
		{950, 0, progress(t, 15)}, // also from a member that is cut off
		{1000, 0, message(t, false, 16)},
		{3000, 0, message(t, false, 17)}, // after a stall
		{3100, 19, nil},
		{5000, 0, message(t, false, 18, 19, 20)},
		{5100, 20, nil},
		{5110, 0, message(t, false, 21)},
	} {
		if s.r == nil {
			l.addSample(moment{s.sampled, at(s.ms)})
		} else if err := l.addResponse(s.r, at(s.ms)); err != nil {
			t.Fatal(err)
		}
	}
	for range 2 { // the segment's last revision has the time at which it came, once
		if err := l.markLast(); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for r, err := range changelog.Records(l.buf.Section(0, l.length)) {
		if err != nil {
			t.Fatal(err)
		}
		if m := r.Time; r.Kind == changelog.KindTime {
			got = append(got, m.Time.Sub(begin).String()+"="+m.Revision.Hex()[14:])
		}
	}
	if want := "-100ms=0a -100ms=0a 0s=0b 120ms=0d 130ms=0f 900ms=0f 1s=10 3.1s=13 5.1s=14 5.11s=15"; strings.Join(got, " ") != want {
		t.Fatalf("marks %v, want %s", got, want)
	}
}

// TestSuspect lists the versions that are known to lose events.
func TestSuspect(t *testing.T) {
	for version, want := range map[string]bool{
		"3.3.27": true, "3.4.24": true, "3.4.38": false, "3.5.7": true, "3.5.12": true, "3.5.17": true,
		"3.5.21": true, "3.5.22": false, "3.5.35": false,
		"3.6.1": true, "3.6.2": false, "3.6.16": false, "3.7.0": false, "4.0.0": false, "": false,
		"3.6.1-rc.0": true,
	} {
		if got := watchBugsOf(version); (got != "") != want {
			t.Errorf("%s: got %q", version, got)
		}
	}
	if trustProgress("3.5.7") || !trustProgress("3.5.8") || trustProgress("3.4.24") ||
		!trustProgress("3.6.0") {
		t.Error("progress is trusted where it should not be, or the other way round")
	}
}
