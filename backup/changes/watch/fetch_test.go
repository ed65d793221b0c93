package watch

import (
	"fmt"
	"strings"
	"testing"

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
			for i := range 3*PartSize + 500 {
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
			fetch := func(f feed, release bool) {
				if err := f.fetchParts(t.Context(), cli.ActiveConnection(), o, release); err != nil {
					t.Fatal(err)
				}
			}

			// A pass can begin while the watches are created. Only an etcd that drops the messages never ends
			// this loop.
			f := newFeed(t, 2, last, 1<<30)
			for try := 0; f.whole < len(f.parts); try++ {
				if try == 50 {
					t.Fatalf("only %d of %d parts arrive after a release", f.whole, len(f.parts))
				}
				f = newFeed(t, 2, last, 1<<30)
				fetch(f, true)
			}
			if err := f.mustYield(2, last); err != nil {
				t.Fatal(err)
			}

			// No pass can serve the last part before its revision is written.
			f = newFeed(t, 2, last+1, 1<<30)
			if fetch(f, true); f.whole == len(f.parts) {
				t.Fatal("a part is complete without its revision")
			}
			if _, err := cli.Put(t.Context(), "late", ""); err != nil {
				t.Fatal(err)
			}
			fetch(f, false)
			if err := f.mustYield(2, last+1); err != nil {
				t.Fatal(err)
			}
		})
	}
}
