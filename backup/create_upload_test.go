package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/rebuild"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
)

// dataPuts is a store that notes how each upload of a snapshot has ended. early may change an early one.
type dataPuts struct {
	store.Store
	early func(ctx context.Context, src *store.Source) error
	ends  []string
}

func (d *dataPuts) Put(ctx context.Context, key string, src store.Source, o store.PutOptions) (
	info store.Info, err error,
) {
	if !strings.Contains(key, ".db.zst") {
		return d.Store.Put(ctx, key, src, o)
	}
	end := "late"
	if src.Size == store.Unknown {
		end, err = "early", d.early(ctx, &src)
	}
	if err == nil {
		info, err = d.Store.Put(ctx, key, src, o)
	}
	if err != nil {
		end += " failed"
	}
	d.ends = append(d.ends, end)
	return info, err
}

// tripwire is an empty reader that is closed when it is read.
type tripwire chan struct{}

func (w tripwire) Read([]byte) (int, error) {
	close(w)
	return 0, io.EOF
}

// TestEarlyUpload: parts are sent during the stream, which never waits for them. Only a whole snapshot under
// its right name becomes an object, and no parts stay behind.
func TestEarlyUpload(t *testing.T) {
	t.Parallel()
	etcd, s3 := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}), lab.StartS3(t, lab.S3Options{})
	cli, noise := etcd.Client(t), make([]byte, 1<<20)
	for i := range 18 {
		_, _ = rand.Read(noise)
		if _, err := cli.Put(t.Context(), fmt.Sprint(i), string(noise)); err != nil {
			t.Fatal(err)
		}
	}
	cfg := s3.StoreConfig()
	cfg.S3.PartSize = 5 << 20
	st, err := store.Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name    string
		ends    []string
		objects int
		fails   bool
	}{
		{"overlapping", []string{"early"}, 1, false},
		{"slow-store", []string{"early"}, 1, false},
		{"parts-refused", []string{"early failed", "late"}, 1, false},
		{"interrupted", []string{"early failed"}, 0, true},
		{"bad-spool", []string{"early"}, 1, true},
		{"small", []string{"late"}, 1, false},
		{"other-name", []string{"early failed", "late"}, 1, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), lab.Busy(time.Minute))
			defer cancel()
			await := func(event <-chan struct{}) {
				select {
				case <-event:
				case <-ctx.Done():
				}
			}
			streamed, partSent := make(chan struct{}), make(tripwire)
			puts := &dataPuts{Store: st, early: func(_ context.Context, src *store.Source) error {
				firstPart := io.LimitReader(src.Reader, cfg.S3.PartSize+1)
				src.Reader = io.MultiReader(firstPart, partSent, src.Reader)
				switch c.name {
				case "slow-store":
					await(streamed)
				case "parts-refused":
					return errors.New("not implemented")
				case "bad-spool":
					_, _ = io.CopyN(io.Discard, src.Reader, 1)
					src.Reader = io.MultiReader(strings.NewReader("X"), src.Reader)
				}
				return nil
			}}
			o := createOptions(t, st, etcd)
			if o.Repo, err = repotest.TrustingAnybody(repo.Open(ctx, puts, c.name)); err != nil {
				t.Fatal(err)
			}
			if c.name != "small" {
				o.Spool.FollowFrom = 1
			}
			lastMessage := sync.OnceFunc(func() {
				switch close(streamed); c.name {
				case "overlapping":
					await(partSent)
				case "interrupted":
					await(partSent)
					cancel()
				case "other-name":
					await(partSent)
					endFirstTimeline(t, o)
				}
			})
			o.Progress = func(stage string, done, total int64) {
				if stage == "snapshot" && done == total {
					lastMessage()
				}
			}
			m, err := Create(ctx, o)
			if (err != nil) != c.fails || !slices.Equal(puts.ends, c.ends) {
				t.Fatalf("got %v after the uploads %q, want %q", err, puts.ends, c.ends)
			}
			if !c.fails {
				if err := rebuild.CheckObject(ctx, o.Repo, m, nil); err != nil {
					t.Error(err)
				}
			}
			all, err := o.Repo.Catalog(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if n := len(all.Backups()); (n == 0) != c.fails || n+len(all.Unfinished()) != c.objects {
				t.Errorf("the store has %v and the unfinished %v", all.Backups(), all.Unfinished())
			}
			if left := s3.Uploads(); len(left) > 0 {
				t.Errorf("incomplete uploads: %q", left)
			}
		})
	}
}

func endFirstTimeline(t *testing.T, o CreateOptions) {
	t.Helper()
	s, err := o.surveyMembers(t.Context())
	if err == nil {
		err = o.Repo.Marks().PutRecorded(t.Context(), coord.Recorded{
			Timeline: object.Timeline{Cluster: s.first.ClusterID, Cut: 1}, Time: time.Now(), Ended: "cut",
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}
