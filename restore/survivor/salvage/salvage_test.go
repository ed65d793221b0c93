package salvage

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/revision"
)

// twelvePuts writes a database with a branch, whose records are the revisions 2 to 13. It returns their
// requests, which take turns among that many keys, from key0 on.
func twelvePuts(t testing.TB, keys, compacted int64) (path string, log []*pb.InternalRaftRequest) {
	var records []*record
	for i := range int64(12) {
		key, value := fmt.Append(nil, "key", i%keys), []byte(strings.Repeat(fmt.Sprint(i), 500))
		stored, err := proto.Marshal(&mvccpb.KeyValue{
			Key: key, Value: value, CreateRevision: i%keys + 2, ModRevision: i + 2, Version: 1 + i/keys,
		})
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, &record{value: stored, revision: i + 2})
		log = append(log, &pb.InternalRaftRequest{Put: &pb.PutRequest{Key: key, Value: value}})
	}
	s, path := readSettings(nil), filepath.Join(t.TempDir(), "db")
	s.setRevision(compacted)
	if err := writeDatabase(t.Context(), path, records, s); err != nil {
		t.Fatal(err)
	}
	return path, log
}

func encodeRequests(t testing.TB, requests []*pb.InternalRaftRequest) (log [][]byte) {
	for _, request := range requests {
		encoded, err := proto.Marshal(request)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, encoded)
	}
	return log
}

// inputOf gives the first request the index 100.
func inputOf(db string, log [][]byte) Input {
	return Input{DB: db, Log: func(visit func(uint64, []byte)) error {
		for i, request := range log {
			visit(uint64(100+i), request) //nolint:gosec // it is small
		}
		return nil
	}}
}

// smallFile returns a database with a branch, and the requests of its last writes.
func smallFile(t testing.TB) (db []byte, log [][]byte) {
	path, requests := twelvePuts(t, 9, 4)
	db, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return db, encodeRequests(t, requests[6:])
}

// FuzzSalvage: any file, with any further request in its log, gives a sound database or ErrNothing.
func FuzzSalvage(f *testing.F) {
	db, log := smallFile(f)
	f.Add(db, log[0])
	f.Add([]byte{}, []byte{})
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, db, request []byte) {
		wantSound(t, dir, db, append(slices.Clone(log), request))
	})
}

// TestChangedHeaders changes the bytes that say where everything is, which a fuzzer rarely hits.
func TestChangedHeaders(t *testing.T) {
	whole, log := smallFile(t)
	rng, dir := rand.New(rand.NewPCG(1, 2)), t.TempDir() //nolint:gosec // a test
	for range 1000 {
		db := slices.Clone(whole)
		for range 1 + rng.IntN(6) {
			db[rng.IntN(len(db)/4096)*4096+rng.IntN(160)] = []byte{0, 1, 2, 3, 4, 5, 0x7f, 0xff}[rng.IntN(8)]
		}
		wantSound(t, dir, db, log)
	}
}

func wantSound(t *testing.T, dir string, db []byte, log [][]byte) {
	in, out := inputOf(filepath.Join(dir, "in"), log), filepath.Join(dir, "out")
	err := errors.Join(os.WriteFile(in.DB, db, 0o600), os.RemoveAll(out))
	if err != nil {
		t.Fatal(err)
	}
	r, err := Run(t.Context(), in, out)
	if errors.Is(err, ErrNothing) {
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	err = dbfile.Read(out, func(f *dbfile.File) error {
		info, err := f.Info(t.Context())
		if info.Keys != r.FromPages+r.FromLog || int64(info.Revision) != r.Revision {
			t.Errorf("the file has %+v, the report %+v", info, r)
		}
		_, errMembers := f.Raft()
		return errors.Join(err, errMembers, f.CheckRecords(t.Context(), func(revision.Record) {}))
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestSpans compares spans with a set of revisions.
func TestSpans(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2)) //nolint:gosec // a test
	for range 500 {
		var all spans
		var has [40]bool
		for range rng.IntN(8) {
			first := rng.Int64N(30)
			last := first + rng.Int64N(6) - 1
			all.add(revisions(first, last))
			for ; first <= last; first++ {
				has[first] = true
			}
		}
		gaps := all.gaps(revisions(5, 25))
		for i, want := range has {
			at := place{revision: int64(i)}
			if all.has(at) != want || gaps.has(at) != (!want && 5 <= i && i <= 25) {
				t.Fatalf("revision %d of %v, with the gaps %v", i, all, gaps)
			}
		}
	}
}
