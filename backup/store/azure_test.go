package store_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"etcd-steward/backup/store"
	"etcd-steward/integration/storetest"
)

// inBlocks is a size that needs two blocks.
const inBlocks = 4<<20 + 1

func TestAzure(t *testing.T) {
	t.Parallel()
	storetest.Run(t, func(t *testing.T) store.Store { return open(t, azureAt(t, newMockAzure(), mockToken)) },
		storetest.Options{Quick: true, Skip: []string{"Content", "BadSources"}}) // Azurite has the large ones
}

// TestAzureLostAnswer checks that a conditional write whose first attempt has landed is no lost race.
func TestAzureLostAnswer(t *testing.T) {
	t.Parallel()
	for _, size := range []int{10, inBlocks} {
		tr, server := storetest.NewTransport(storetest.TransportOptions{}), newMockAzure()
		cfg := azureAt(t, server, mockKey)
		cfg.S3.Transport = tr.Wrap
		s, data, opts := open(t, cfg), bytes.Repeat([]byte("x"), size), store.PutOptions{IfAbsent: true}
		for version := 1; version <= 2; version++ {
			tr.Next(storetest.LostAnswer, func(r *http.Request) bool { return r.URL.Query().Get("comp") != "block" })
			info, err := s.Put(t.Context(), "a", store.Source{Reader: stream(bytes.NewReader(data)), Size: -1}, opts)
			if err != nil || tr.Planned() != 0 || server.versions != version {
				t.Fatalf("%d bytes, %+v: %v, after %d writes", size, opts, err, server.versions)
			}
			opts = store.PutOptions{IfMatch: info.ETag}
		}
		tr.Next(storetest.LostAnswer, func(*http.Request) bool { return true })
		_, err := s.Put(t.Context(), "a", src(data), store.PutOptions{IfAbsent: true})
		wantKind(t, err, store.Exists) // although the content is the same
	}
}

// TestAzureDiscardedBlocks lets another writer commit the name while a Put's blocks are uncommitted.
func TestAzureDiscardedBlocks(t *testing.T) {
	t.Parallel()
	data := bytes.Repeat([]byte("x"), inBlocks)
	for name, c := range map[string]struct {
		src  store.Source
		opts store.PutOptions
		want store.Kind
	}{
		"exclusive":  {src(data), store.PutOptions{IfAbsent: true}, store.Exists},
		"sent again": {src(data), store.PutOptions{}, ""},
		"stream":     {store.Source{Reader: stream(bytes.NewReader(data)), Size: -1}, store.PutOptions{}, store.Unavailable},
	} {
		server := newMockAzure()
		s := open(t, azureAt(t, server, mockKey))
		var raced atomic.Bool
		server.before = func(w http.ResponseWriter, r *http.Request) bool {
			if r.URL.Query().Get("comp") != "blocklist" || raced.Swap(true) {
				return false
			}
			if _, err := s.Put(r.Context(), "a", src([]byte("other")), store.PutOptions{}); err != nil {
				t.Error(err)
			}
			refuse(w, r, 400, "InvalidBlockList")
			return true
		}
		if _, err := s.Put(t.Context(), "a", c.src, c.opts); store.KindOf(err) != c.want {
			t.Errorf("%s: got %v, want the kind %q", name, err, c.want)
		}
		if c.want == "" {
			wantContent(t, s, "a", data)
		} else {
			wantContent(t, s, "a", []byte("other"))
		}
	}
}

// raceInBlocks lets eight writers create one name, each in several blocks.
func raceInBlocks(t *testing.T, s store.Store, key string) {
	t.Helper()
	content := func(writer int) []byte { return bytes.Repeat([]byte{byte(writer)}, inBlocks) }
	errs := make([]error, 8)
	var wg sync.WaitGroup
	for w := range errs {
		wg.Go(func() {
			from := store.Source{Reader: stream(bytes.NewReader(content(w))), Size: store.Unknown}
			_, errs[w] = s.Put(t.Context(), key, from, store.PutOptions{IfAbsent: true})
		})
	}
	wg.Wait()
	winner := slices.Index(errs, nil)
	for w, err := range errs {
		if w != winner && !errors.Is(err, store.Exists) {
			t.Fatalf("writer %d, beside the winner %d: got %v, want %v", w, winner, err, store.Exists)
		}
	}
	wantContent(t, s, key, content(winner))
}

func TestAzureRaceInBlocks(t *testing.T) {
	t.Parallel()
	raceInBlocks(t, open(t, azureAt(t, newMockAzure(), mockKey)), "a")
}

// TestAzureBadSource checks that blocks of a wrong source are never committed.
func TestAzureBadSource(t *testing.T) {
	t.Parallel()
	server := newMockAzure()
	s := open(t, azureAt(t, server, mockKey))
	for _, size := range []int{0, 10, inBlocks - 1, inBlocks} {
		wrong, long, short := src(make([]byte, size)), src(make([]byte, size+1)), src(make([]byte, size))
		wrong.SHA256[0]++
		long.Size--
		short.Size++
		for _, from := range []store.Source{wrong, long, short} {
			_, err := s.Put(t.Context(), "a", from, store.PutOptions{})
			wantKind(t, err, store.Damaged)
		}
	}
	if server.versions != 0 {
		t.Errorf("%d blobs were written", server.versions)
	}
}

// TestAzureListing checks that a listing begins at its key on the server, and spans pages and directories.
func TestAzureListing(t *testing.T) {
	t.Parallel()
	server := newMockAzure()
	s := open(t, azureAt(t, server, mockKey))
	var all []string
	for i := range 2100 {
		all = append(all, fmt.Sprintf("c/%d/%04d+", i/700, i))
		server.blobs["prod/"+all[i]] = mockBlob{etag: `"0x1"`}
	}
	for _, from := range []int{0, 699, 2090} {
		server.listings = nil
		var got []string
		for info, err := range s.List(t.Context(), "c/", all[from]) {
			if got = append(got, info.Key); err != nil || info.ETag != `"0x1"` {
				t.Fatalf("got %+v, %v", info, err)
			}
		}
		if !slices.Equal(got, all[from+1:]) {
			t.Errorf("after %s: got %d keys, want %d", all[from], len(got), len(all)-from-1)
		}
	}
	if len(server.listings) != 1 {
		t.Errorf("the last nine keys took the requests %q, want one", server.listings)
	}
	names, err := s.(interface {
		Directories(context.Context, string, int) ([]string, error)
	}).Directories(t.Context(), "c", 10)
	if err != nil || strings.Join(names, " ") != "0 1 2" {
		t.Errorf("got the directories %q, %v", names, err)
	}
}

// TestAzureReads checks that a read continues after a broken connection, and has the store's time.
func TestAzureReads(t *testing.T) {
	t.Parallel()
	tr, cfg := storetest.NewTransport(storetest.TransportOptions{}), azureAt(t, newMockAzure(), mockKey)
	cfg.S3.Transport = tr.Wrap
	s, data := open(t, cfg), bytes.Repeat([]byte("0123456789"), 1000)
	info, err := s.Put(t.Context(), "a", src(data), store.PutOptions{})
	if err != nil {
		t.Fatal(err)
	}
	tr.Next(storetest.CutBody, func(*http.Request) bool { return true })
	got, err := store.GetDated(t.Context(), s, "a")
	if err != nil || got == nil || got.ETag != info.ETag || got.Now.IsZero() || got.Modified.IsZero() {
		t.Fatalf("got %+v, %v", got, err)
	}
	if read, err := io.ReadAll(got); errors.Join(err, got.Close()) != nil || !bytes.Equal(read, data) {
		t.Errorf("got %d bytes, %v", len(read), err)
	}
}

func TestAzureRefusesSettingsOfS3(t *testing.T) {
	t.Parallel()
	for _, opts := range []store.S3Options{
		{ObjectLock: store.ObjectLock{Mode: "governance", Days: 1}},
		{Encryption: store.Encryption{Mode: "aws:kms"}},
		{Oldest: func(string) bool { return true }},
	} {
		cfg := azureAt(t, newMockAzure(), mockKey)
		cfg.S3 = opts
		_, err := store.Open(t.Context(), cfg)
		wantKind(t, err, store.Unsupported, "need an s3:// store")
	}
	_, err := store.Open(t.Context(), store.Config{URL: "az://backups"})
	wantKind(t, err, store.Invalid, "needs an account")
}
