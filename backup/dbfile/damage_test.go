package dbfile

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/lease"

	"etcd-steward/backup/revision"
	"etcd-steward/integration/lab"
)

// sample is a db file with branch pages, overflow pages, inline buckets and free pages, as etcd writes it:
// without a list of them.
func sample(t *testing.T) []byte {
	t.Helper()
	s := newStore(t)
	rng := rand.New(rand.NewPCG(5, 5))
	for i := range 900 {
		s.step(rng, 80)
		if i%50 == 0 {
			s.kv.Put(fmt.Appendf(nil, "big-%d", i), make([]byte, 9000), lease.NoLease)
			s.kv.Commit()
		}
	}
	return read(t, s.snapshot())
}

func read(t *testing.T, path string) []byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// withFreelist rewrites a db file with a stored list of its free pages.
func withFreelist(t *testing.T, data []byte) []byte {
	t.Helper()
	path := write(t, t.TempDir(), data)
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Update(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("meta")).Put([]byte("x"), []byte("y"))
	}); err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	return read(t, path)
}

func write(t *testing.T, dir string, data []byte) string {
	t.Helper()
	path := filepath.Join(dir, "db")
	if err := os.WriteFile(path, data, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// use calls every method that reads a file.
func use(t *testing.T, path string) error {
	t.Helper()
	f, err := Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, _, err1 := f.Revisions()
	_, err2 := f.Info(t.Context())
	_, err3 := f.HashKV(t.Context(), 500, 100)
	_, err4 := f.CheckAndHash(t.Context(), 500, 100, func(revision.Record) {})
	return errors.Join(err1, err2, err3, err4, f.Check(t.Context()))
}

const pageSize = 4096

// usedPages returns the numbers of the pages that are not free, nor the continuation of a large one. How many
// are free depends on how etcd's writes fell into transactions.
func usedPages(t *testing.T, path string) (ids []int) {
	t.Helper()
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, PreLoadFreelist: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	if err := db.View(func(tx *bolt.Tx) error {
		for id := 0; ; {
			switch p, err := tx.Page(id); {
			case err != nil || p == nil:
				return err
			case p.Type == "free":
				id++
			default:
				ids = append(ids, id)
				id += 1 + p.OverflowCount
			}
		}
	}); err != nil {
		t.Fatal(err)
	}
	return ids
}

// TestFlippedBits: no wrong bit of a file causes a crash or an error of an unknown kind. A third of the
// flips hit headers and elements of pages; most of those are found even without the hash in the trailer.
func TestFlippedBits(t *testing.T) {
	lab.System(t)
	for name, data := range map[string][]byte{"etcd": sample(t), "freelist": withFreelist(t, sample(t))} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const seed, flips = 11, 1200
			rng := rand.New(rand.NewPCG(seed, 0))
			dir, found := t.TempDir(), 0
			path := write(t, dir, data)
			if err := use(t, path); err != nil {
				t.Fatalf("the undamaged file: %v", err)
			}
			pages := usedPages(t, path)
			f, err := os.OpenFile(path, os.O_RDWR, 0)
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			for i := range flips {
				at := pages[rng.IntN(len(pages))] * pageSize
				switch i % 3 {
				case 0:
					at += rng.IntN(96) // the page's header or its first elements
				case 1:
					at += rng.IntN(pageSize)
				default:
					at = rng.IntN(len(data))
				}
				b := []byte{data[at] ^ 1<<rng.IntN(8)}
				if _, err := f.WriteAt(b, int64(at)); err != nil {
					t.Fatal(err)
				}
				if err := use(t, path); errors.Is(err, ErrDamaged) {
					if i%3 == 0 { // what the others hit depends on how etcd has filled and freed its pages
						found++
					}
				} else if err != nil {
					t.Fatalf("seed %d: byte %d as %#x: %v", seed, at, b[0], err)
				}
				if _, err := f.WriteAt(data[at:at+1], int64(at)); err != nil {
					t.Fatal(err)
				}
			}
			t.Logf("found %d of %d flips of headers and elements", found, flips/3)
			if found < flips/3*2/3 {
				t.Errorf("found %d of %d flips of headers and elements, want two thirds", found, flips/3)
			}
		})
	}
}

// TestTruncated: a file that ends early is refused at every length, and a file that shrinks while it is read
// is an error, not a signal.
func TestTruncated(t *testing.T) {
	data := sample(t)
	dir := t.TempDir()
	for n := 0; n < len(data); n += 4096 + n/8 {
		if err := use(t, write(t, dir, data[:n])); !errors.Is(err, ErrDamaged) {
			t.Errorf("%d of %d bytes: got %v, want ErrDamaged", n, len(data), err)
		}
	}
	path := write(t, dir, data)
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := os.Truncate(path, 8192); err != nil {
		t.Fatal(err)
	}
	if _, err := f.Info(t.Context()); !errors.Is(err, ErrDamaged) {
		t.Errorf("Info of a file that was truncated while open: got %v, want ErrDamaged", err)
	}
	if err := f.Check(t.Context()); !errors.Is(err, ErrDamaged) {
		t.Errorf("Check of a file that was truncated while open: got %v, want ErrDamaged", err)
	}
}

// craft is a deliberate change of a file's structure, which must be refused with these words.
type craft struct {
	name, want string
	change     func(t *testing.T, c *crafted)
}

// crafted is a file that a test writes into, page by page.
type crafted struct {
	data []byte
	tree tree
}

func (c *crafted) page(id uint64) []byte { return c.data[id*4096 : (id+1)*4096] }

// find returns the first page from id on with these flags that a walk of the key bucket meets.
func (c *crafted) find(t *testing.T, flags uint16) uint64 {
	t.Helper()
	buckets, err := c.tree.buckets()
	if err != nil {
		t.Fatal(err)
	}
	for id := buckets["key"].root; ; {
		p, err := c.tree.pageAt(id)
		if err != nil {
			t.Fatal(err)
		}
		if p.flags == flags {
			return id
		}
		if _, id, err = p.branch(0); err != nil {
			t.Fatal(err)
		}
	}
}

// setMeta changes a field of both meta pages and their checksums.
func (c *crafted) setMeta(at int, v uint64) {
	for page := range 2 {
		b := c.data[page*4096+pageHeaderSize:]
		order.PutUint64(b[at:], v)
		order.PutUint64(b[metaSize-8:], metaSum(b))
	}
}

var crafts = []craft{
	{"cycle", "used twice", func(t *testing.T, c *crafted) {
		id := c.find(t, branchFlag)
		order.PutUint64(c.page(id)[pageHeaderSize+8:], id)
	}},
	{"twice", "used twice", func(t *testing.T, c *crafted) {
		b := c.page(c.find(t, branchFlag))
		copy(b[pageHeaderSize+elementSize+8:][:8], b[pageHeaderSize+8:])
	}},
	{"count", "cannot hold", func(t *testing.T,
		c *crafted,
	) {
		order.PutUint16(c.page(c.find(t, leafFlag))[10:], 60000)
	}},
	{"overflow", "overflow pages", func(t *testing.T,
		c *crafted,
	) {
		order.PutUint32(c.page(c.find(t, leafFlag))[12:], 1<<31)
	}},
	{"reach", "ends beyond", func(t *testing.T, c *crafted) {
		order.PutUint32(c.page(c.find(t, leafFlag))[pageHeaderSize+12:], ^uint32(0))
	}},
	{"kind", "unknown flags", func(t *testing.T,
		c *crafted,
	) {
		order.PutUint16(c.page(c.find(t, leafFlag))[8:], 0x40)
	}},
	{"pages", "it should have", func(_ *testing.T, c *crafted) { c.setMeta(40, 1<<50) }},
	{"root", "reference to page", func(_ *testing.T, c *crafted) { c.setMeta(16, 1<<40) }},
	{"page size", "pages of 0 bytes", func(_ *testing.T, c *crafted) { c.setMeta(8, 0) }},
	{"freelist", "reference to page", func(_ *testing.T, c *crafted) { c.setMeta(32, 1<<40) }},
	{
		"freelist kind", "not a freelist",
		func(t *testing.T, c *crafted) { c.setMeta(32, c.find(t, leafFlag)) },
	},
	{"revision", "not a revision key", func(t *testing.T, c *crafted) {
		id := c.find(t, leafFlag)
		p, err := c.tree.pageAt(id)
		if err != nil {
			t.Fatal(err)
		}
		_, key, _, err := p.leaf(0)
		if err != nil {
			t.Fatal(err)
		}
		at := bytes.Index(c.page(id), key)
		c.page(id)[at+8] = '`'
	}},
}

// TestCrafted: crafted files are refused quickly, with the reason.
func TestCrafted(t *testing.T) {
	data := sample(t)
	for _, craft := range crafts {
		t.Run(craft.name, func(t *testing.T) {
			c := &crafted{data: bytes.Clone(data)}
			var err error
			if c.tree, err = openTree(c.data); err != nil {
				t.Fatal(err)
			}
			craft.change(t, c)
			err = use(t, write(t, t.TempDir(), c.data))
			if !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), craft.want) {
				t.Errorf("got %v, want ErrDamaged with %q", err, craft.want)
			}
		})
	}
}

// TestNotADatabase: files that are not databases are refused.
func TestNotADatabase(t *testing.T) {
	dir := t.TempDir()
	garbage := make([]byte, 100<<10)
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range garbage {
		garbage[i] = byte(rng.Uint32())
	}
	for name, data := range map[string][]byte{
		"empty": nil, "short": []byte("hello"),
		"zeros": make([]byte, 64<<10), "garbage": garbage,
	} {
		if err := use(t, write(t, dir, data)); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: got %v, want ErrDamaged", name, err)
		}
	}
	if _, err := Open(dir); err == nil {
		t.Error("a directory was opened")
	}
	if _, err := Open(filepath.Join(dir, "nothing")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a file that does not exist: %v", err)
	}
}

// TestInUse: the file of a running member is refused at once; closing releases the lock.
func TestInUse(t *testing.T) {
	path := write(t, t.TempDir(), sample(t))
	db, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := Open(path); !errors.Is(err, ErrInUse) {
		t.Errorf("got %v, want ErrInUse", err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	before := read(t, path)
	if err := use(t, path); err != nil {
		t.Error(err)
	}
	if !bytes.Equal(before, read(t, path)) {
		t.Error("reading changed the file")
	}
	f, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
	if _, err := f.Info(t.Context()); !errors.Is(err, os.ErrClosed) {
		t.Errorf("Info after Close: got %v, want os.ErrClosed", err)
	}
}
