package dbfile

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/pkg/v3/traceutil"
	"go.etcd.io/etcd/server/v3/lease"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
)

// A Comparison asks a file and its outline the same questions.
type Comparison struct {
	// Keep are the revisions whose records are compared; Hashes are pairs of a revision and a compaction.
	Keep   []revision.Revision
	Hashes [][2]revision.Revision

	Refused, Undecided int // how many files
	OutlineSize        int // of the last one

	file, outlined *os.File
	piece          int
}

func NewComparison(t testing.TB) *Comparison {
	c := &Comparison{}
	for _, f := range []**os.File{&c.file, &c.outlined} {
		var err error
		if *f, err = os.CreateTemp(t.TempDir(), "db"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { (*f).Close() })
	}
	return c
}

func overwrite(t testing.TB, f *os.File, data []byte) {
	_, err := f.WriteAt(data, 0)
	if err = errors.Join(err, f.Truncate(int64(len(data)))); err != nil {
		t.Fatal(err)
	}
}

func isUndecided(err error) bool { return errors.As(err, new(*OutlineUndecidedError)) }

// Compare returns an error unless the outline of data gives the same results and the same errors, word for
// word, as the file. An outline may be undecided only where the spool would notice it.
func (c *Comparison) Compare(t testing.TB, data []byte) error {
	var out bytes.Buffer
	w := NewOutlineWriter(&out, c.Keep)
	c.piece++
	for piece := range slices.Chunk(data, []int{32 << 10, 4096, 1000, 1 << 20, 5001}[c.piece%5]) {
		w.Write(piece)
	}
	index, err := w.Close()
	if err != nil {
		t.Fatal(err)
	}
	c.OutlineSize = out.Len()
	overwrite(t, c.file, data)
	overwrite(t, c.outlined, out.Bytes())
	f, err := Open(c.file.Name())
	want, refusal := c.askAll(t, f, err)
	o, opened := OpenOutline(c.outlined.Name(), index)
	got, err := c.askAll(t, o, opened)
	if isUndecided(err) && (opened != nil || index.Skipped > 0) {
		c.Undecided++
		return nil //nolint:nilerr // it is counted
	}
	if refusal != nil {
		c.Refused++
	}
	if got = strings.ReplaceAll(got, c.outlined.Name(), c.file.Name()); got != want {
		return fmt.Errorf("the outline says\n%s\nthe file says\n%s", got, want)
	}
	return nil
}

// askAll returns the answers as text, and the error of the proof. If that fails, nothing else is asked.
func (c *Comparison) askAll(t testing.TB, h History, opened error) (string, error) {
	if opened != nil {
		return opened.Error(), opened
	}
	defer h.Close()
	var b strings.Builder
	rev, compact, err := h.Revisions()
	fmt.Fprintln(&b, rev, compact, err)
	info, err := h.Info(t.Context())
	fmt.Fprintf(&b, "%+v %v %t\n", info, err, errors.Is(err, ErrDamaged))
	if err != nil {
		return b.String(), err
	}
	for _, at := range c.Hashes {
		hash, err := h.HashKV(t.Context(), at[0], at[1])
		fmt.Fprintln(&b, at, hash, err)
	}
	for i, rev := range c.Keep {
		fmt.Fprintln(&b, h.Records(t.Context(), rev, rev, i%2 == 0, func(r revision.Record) (bool, error) {
			fmt.Fprintf(&b, "%d %d %t %x\n", r.Revision, r.Sub, r.Tombstone, r.Value)
			return true, nil
		}))
	}
	return b.String(), nil
}

// Ask chooses questions about a history of this length.
func (c *Comparison) Ask(rng *rand.Rand, rev int64, n int) {
	c.Keep, c.Hashes = nil, nil
	for range n {
		at := 1 + rng.Int64N(rev)
		c.Keep = append(c.Keep, revision.Revision(at))
		c.Hashes = append(c.Hashes,
			[2]revision.Revision{revision.Revision(at), revision.Revision(rng.Int64N(at + 1))})
	}
}

// TestOutlineOfRandomHistories uses etcd's own store, from an empty one with inline buckets on. Snapshots
// are also taken while it compacts.
func TestOutlineOfRandomHistories(t *testing.T) {
	c := NewComparison(t)
	for seed := range uint64(8) {
		rng, s := rand.New(rand.NewPCG(seed, 2)), newStore(t)
		keys := 1 + rng.IntN(200)
		for round := range 8 {
			for range rng.IntN(1 + 8*round*round) {
				s.step(rng, keys)
			}
			switch rng.IntN(4) {
			case 0:
				s.kv.DeleteRange([]byte{0}, []byte{})
			case 1:
				s.kv.Put([]byte("large"), make([]byte, rng.IntN(1<<20)), lease.NoLease)
			}
			done, err := s.kv.Compact(traceutil.TODO(), s.kv.Rev()-int64(rng.IntN(2)*rng.IntN(60)))
			c.Ask(rng, s.kv.Rev(), 4)
			if err := c.Compare(t, read(t, s.snapshot())); err != nil {
				t.Fatalf("seed %d, round %d: %v", seed, round, err)
			}
			if err == nil {
				<-done
			}
		}
	}
	if c.Refused+c.Undecided > 0 {
		t.Errorf("%d files refused, %d undecided", c.Refused, c.Undecided)
	}
}

// tiny returns a db file of small pages that has every kind of them: branch, leaf, overflow, free and inline.
func tiny(t testing.TB) []byte {
	path := filepath.Join(t.TempDir(), "db")
	db, err := bolt.Open(path, 0o600, &bolt.Options{PageSize: 1024, NoSync: true, NoFreelistSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	put := func(tx *bolt.Tx, bucket string, k, v []byte) {
		if b, err := tx.CreateBucketIfNotExists([]byte(bucket)); err != nil || b.Put(k, v) != nil {
			t.Fatal("cannot put", err)
		}
	}
	for round := range 2 {
		err = errors.Join(err, db.Update(func(tx *bolt.Tx) error {
			for i := 2 + 12*round; i < 14+12*round; i++ {
				r := revision.Record{Revision: revision.Revision(i), Tombstone: i%5 == 0}
				kv := &mvccpb.KeyValue{Key: fmt.Appendf(nil, "key-%d", i%7)}
				if !r.Tombstone {
					kv.ModRevision, kv.Value = int64(i), make([]byte, 30+i/24*(25-i)*1200)
				}
				value, _ := proto.Marshal(kv)
				put(tx, "key", r.AppendKey(nil), value)
			}
			put(tx, "meta", scheduledCompact, revision.Record{Revision: 12}.AppendKey(nil))
			put(tx, "meta", []byte("storageVersion"), []byte("3.6.0"))
			put(tx, "auth", []byte("authRevision"), make([]byte, 8))
			put(tx, "alarm", []byte{8, 1, 16, 1}, nil)
			put(tx, "lease", []byte{byte(round)}, nil)
			return nil
		}))
	}
	var out bytes.Buffer
	if err = errors.Join(err, db.View(func(tx *bolt.Tx) error {
		_, err := tx.WriteTo(&out)
		return err
	})); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// TestOutlineOfEveryFlip flips one bit of every byte of a file, and of one in 31 amid zeros; while
// soaking, every bit.
func TestOutlineOfEveryFlip(t *testing.T) {
	lab.System(t)
	data, c := tiny(t), NewComparison(t)
	c.Keep, c.Hashes = []revision.Revision{3}, [][2]revision.Revision{{20, 15}}
	if err := c.Compare(t, data); err != nil || c.Refused+c.Undecided > 0 {
		t.Fatalf("the undamaged file: %+v, %v", c, err)
	}
	flips := 0
	for at := range data {
		padding := at%31 != 0 && len(bytes.Trim(data[max(at-16, 0):min(at+16, len(data))], "\x00")) == 0
		for bit := range 8 {
			if !lab.Soaking() && (padding || bit != (at+at/16)%8) {
				continue
			}
			flips++
			data[at] ^= 1 << bit
			if err := c.Compare(t, data); err != nil {
				t.Fatalf("bit %d of byte %d: %v", bit, at, err)
			}
			data[at] ^= 1 << bit
		}
	}
	t.Logf("%d flips in %d bytes: %d refused, %d undecided", flips, len(data), c.Refused, c.Undecided)
	// Undecided is only a wrong page size in the first meta page, with which the second one counts.
	if c.Refused < flips/20 || c.Undecided > 32 {
		t.Error("want at least 5 % refused, and at most 32 undecided")
	}
}

// TestOutlineOfCrafted: crafted and truncated files are refused in the same words.
func TestOutlineOfCrafted(t *testing.T) {
	data, c := sample(t), NewComparison(t)
	for _, craft := range crafts {
		f := &crafted{data: bytes.Clone(data)}
		var err error
		if f.tree, err = openTree(f.data); err != nil {
			t.Fatal(err)
		}
		craft.change(t, f)
		if err := c.Compare(t, f.data); err != nil {
			t.Errorf("%s: %v", craft.name, err)
		}
	}
	for n := 0; n < len(data); n += 1 + n/3 {
		if err := c.Compare(t, data[:n]); err != nil {
			t.Errorf("%d of %d bytes: %v", n, len(data), err)
		}
	}
	if c.Undecided > 0 {
		t.Errorf("%d files are undecided", c.Undecided)
	}
}

// TestOutlineOfFalsePages: neither a free page that claims pages in use, nor a value that looks like a page,
// changes the proof.
func TestOutlineOfFalsePages(t *testing.T) {
	data, c := sample(t), NewComparison(t)
	used := usedPages(t, write(t, t.TempDir(), data))
	pages, changed := len(data)/pageSize, 0
	for id := 2; id < pages; id++ {
		if slices.Contains(used, id) {
			continue
		}
		// It is free, or in the middle of a large value.
		f := bytes.Clone(data)
		page := f[id*pageSize:]
		copy(page[:pageSize], data[used[len(used)/2]*pageSize:])
		order.PutUint64(page, uint64(id))
		order.PutUint32(page[12:], []uint32{0, 3, uint32(pages - id - 1), 1 << 20}[changed%4])
		if changed++; changed > 40 {
			break
		}
		if err := c.Compare(t, f); err != nil {
			t.Errorf("page %d: %v", id, err)
		}
	}
	if changed < 20 || c.Undecided > 0 || c.Refused == changed {
		t.Errorf("%d pages changed: %d refused, %d undecided", changed, c.Refused, c.Undecided)
	}
}

// TestOutlineUndecided: an outline does not pass off a stub as a record.
func TestOutlineUndecided(t *testing.T) {
	var out bytes.Buffer
	w := NewOutlineWriter(&out, nil)
	w.Write(tiny(t))
	index, _ := w.Close()
	h, err := OpenOutline(write(t, t.TempDir(), out.Bytes()), index)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	err = h.Records(t.Context(), 3, 3, true, func(revision.Record) (bool, error) { return true, nil })
	if !isUndecided(err) || errors.Is(err, ErrDamaged) {
		t.Errorf("got %v, want an UndecidedError", err)
	}
}

// FuzzOutline overwrites parts of a file: each four bytes of the input are an offset and two new bytes.
// Random bytes in place of the file would not get past the checksums of its meta pages.
func FuzzOutline(f *testing.F) {
	data, c := tiny(f), NewComparison(f)
	c.Keep, c.Hashes = []revision.Revision{3}, [][2]revision.Revision{{20, 15}}
	for page := byte(0); int(page)*1024 < len(data); page++ {
		f.Add([]byte{12, page * 4, 1, 0, 10, page * 4, 2, 0}, uint16(0))
	}
	f.Add([]byte{}, uint16(992))
	f.Fuzz(func(t *testing.T, changes []byte, cut uint16) {
		file := bytes.Clone(data)
		for ; len(changes) >= 4; changes = changes[4:] {
			copy(file[(int(changes[0])|int(changes[1])<<8)%len(file):], changes[2:4])
		}
		file = append(file, make([]byte, 1024)...)
		if err := c.Compare(t, file[:len(file)-int(cut)%2048]); err != nil {
			t.Fatal(err)
		}
	})
}
