package watch

import (
	"fmt"
	"strings"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// TestReleasedWatches: each version of etcd still sends the messages of watches that were released. A watch
// that has missed the pass is fetched on a second stream.
func TestReleasedWatches(t *testing.T) {
	for _, version := range []string{"3.5", "3.6", "3.7"} {
		t.Run(version, func(t *testing.T) {
			cli := lab.StartEtcd(t, lab.EtcdOptions{Version: version, UnsafeNoFsync: true}).Client(t)
			var g errgroup.Group
			g.SetLimit(50)
			for i := range 5*PartSize + 500 {
				g.Go(func() error {
					_, err := cli.Put(t.Context(), fmt.Sprint(i), strings.Repeat("v", 2000))
					return err
				})
			}
			if err := g.Wait(); err != nil {
				t.Fatal(err)
			}
			now, err := cli.Get(t.Context(), "late")
			if err != nil {
				t.Fatal(err)
			}
			last := object.Revision(now.Header.Revision)
			o := StaggerOptions{Options: Options{From: 2, Whole: 1 << 25}}
			fetchOpen := func(f feed, release bool) {
				if err := f.fetchParts(t.Context(), cli.ActiveConnection(), o, release); err != nil {
					t.Fatal(err)
				}
			}

			// etcd chooses at random between sending a message and confirming a cancellation.
			for try := 0; !sendsHeldEvents(t, cli, o.Options, last); try++ {
				if try == 100 {
					t.Fatal("no events arrive after their watch was cancelled")
				}
			}

			// No pass can serve the last part before its revision is written.
			f := newFeed(t, 2, last+1, 1<<30)
			if fetchOpen(f, true); f.whole == len(f.parts) {
				t.Fatal("a part is complete without its revision")
			}
			if _, err := cli.Put(t.Context(), "late", ""); err != nil {
				t.Fatal(err)
			}
			fetchOpen(f, false)
			if err := f.mustYield(2, last+1); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// sendsHeldEvents fetches the revisions up to last with a release. It reports whether they all arrive, and
// some of them after the member has confirmed that their watch is cancelled.
func sendsHeldEvents(t *testing.T, cli *clientv3.Client, o Options, last object.Revision) (held bool) {
	t.Helper()
	s, err := newStream(t.Context(), cli.ActiveConnection(), o)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	parts, cancelled := newFeed(t, o.From, last, 1<<30), map[int64]bool{}
	f := fetch{Backlog: parts.Backlog, stream: s, release: true}
	for err = f.createWatches(); err == nil && f.whole < len(f.parts) && !f.drained; {
		if err = s.receive(); err == nil {
			r := &s.resp
			cancelled[r.watchID] = cancelled[r.watchID] || r.Canceled
			held = held || r.Events > 0 && cancelled[r.watchID]
			err = f.handle(r)
		}
	}
	if err == nil && f.whole == len(f.parts) {
		err = parts.mustYield(o.From, last)
	}
	if err != nil {
		t.Fatal(err)
	}
	return held && f.whole == len(f.parts)
}
