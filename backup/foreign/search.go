package foreign

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

// stage is the name under which progress is reported.
const stage = "unpack"

// A place is where content was found.
type place struct {
	input  string // a file or a stream
	entry  string // the path in its archives; only ever compared and printed
	layers []format
	time   time.Time
	file   *os.File // set while the content is the input's own bytes
}

func (p place) String() string {
	if p.entry == "" {
		return p.input
	}
	return p.input + "#" + p.entry
}

func (p place) inside(f format) place {
	p.layers, p.file = append(slices.Clip(p.layers), f), nil
	return p
}

// parent returns the directory of an entry.
func (p place) parent() place {
	p.entry = path.Dir(p.entry)
	return p
}

// A search visits everything in an input once. It unpacks only the first database, and the files that can
// belong to it.
type search struct {
	*File
	chosen     string // the entry that the user has named
	identities func() ([]age.Identity, error)

	found   []candidate
	dirs    map[string]string // where the files of an archive's directories are unpacked
	logs    []string          // those of dirs that have a write-ahead log
	refused format            // the most telling content that is no database
	deltas  int
	entries int

	// Decoders read from goroutines of their own.
	unpacked atomic.Int64
	aborted  atomic.Pointer[error]
}

func find(ctx context.Context, name string, o Options, visit func(*search) error) (*File, error) {
	s := &search{File: &File{Name: name, options: o}, dirs: map[string]string{}}
	s.identities = sync.OnceValues(o.identities)
	if _, entry := SplitEntry(name); entry != "" {
		s.chosen = cleanEntry(entry)
	}
	err := visit(s)
	if cause := s.aborted.Load(); err != nil && cause != nil { // a decoder reports it as damage
		err = *cause
	}
	if err = cmp.Or(ctx.Err(), err); err == nil {
		err = s.choose()
	}
	if err != nil {
		s.Close()
		return nil, s.Explain(err)
	}
	return s.File, nil
}

// searchContent searches a file or an entry.
func (s *search) searchContent(ctx context.Context, r io.Reader, at place) error {
	if len(at.layers) > maxLayers {
		return beyondLimit("more than %d layers of compression, encryption and archives", maxLayers)
	}
	b := bufio.NewReaderSize(s.limited(ctx, r), headSize)
	head, err := b.Peek(headSize)
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	f, text := detect(head)
	if text > 0 {
		_, _ = b.Discard(text) // it is buffered
		at = at.inside("log lines")
	}
	switch f {
	case formatDatabase:
		return s.addDatabase(ctx, b, at)
	case formatTar:
		return s.searchTar(ctx, b, at.inside(f))
	case formatZip:
		return s.searchZip(ctx, b, at)
	case formatGzip, formatZlib, formatZstd, formatXz, formatBzip2, formatAge, formatArmor:
		return s.searchLayer(ctx, f, b, at)
	case formatDelta:
		s.deltas++
	}
	if s.entries == 0 || f != formatUnknown && f != formatEmpty {
		s.refused = f
	}
	return nil
}

func (s *search) searchLayer(ctx context.Context, f format, r *bufio.Reader, at place) error {
	content, err := s.decode(ctx, f, r)
	if err == nil {
		if g, ok := content.(*gzipReader); ok && g.z.ModTime.Unix() > 0 {
			at.time = g.z.ModTime // unlike the file's, it survives a copy
		}
		err = s.searchContent(ctx, content, at.inside(f))
		_ = content.Close()
	}
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		return errWindow
	}
	if err == nil || aborts(err) || f == formatAge || f == formatArmor {
		return err
	}
	return fmt.Errorf("read %s: %w", f, err)
}

// addDatabase notes a database, and unpacks it if it may be the only one.
func (s *search) addDatabase(ctx context.Context, r io.Reader, at place) (err error) {
	c := candidate{place: at}
	if !s.wants(c) {
		return nil
	}
	// An archive that was appended to has a name twice. As in tar, the last one counts.
	if len(s.found) == 1 && s.found[0].String() == at.String() {
		s.found = nil
	}
	switch {
	case at.file != nil:
		c.db = at.input
		c.own, err = at.file.Stat()
	case len(s.found) == 0:
		var dir string
		if dir, err = s.dirFor(at); err == nil {
			c.db, c.hashed = filepath.Join(dir, "db"), newPrefixHash()
			err = writeFile(ctx, c.db, r, c.hashed)
		}
	}
	if err == nil {
		s.found = append(s.found, c)
	}
	return err
}

// dirFor returns the directory for an entry and its neighbours. Its name is a number.
func (s *search) dirFor(at place) (dir string, err error) {
	key := at.parent().String()
	if s.dirs[key] == "" {
		s.dirs[key], err = s.NewDir()
	}
	return s.dirs[key], err
}

// tryEntry searches one of several files. One that cannot be read may be the wanted one, and so is a
// candidate.
func (s *search) tryEntry(at place, search func() error) error {
	err := search()
	if err == nil || aborts(err) {
		return err
	}
	s.found = append(s.found, candidate{place: at, err: err})
	return nil
}

func (s *search) countEntry(ctx context.Context) error {
	if s.entries++; s.entries > maxEntries {
		return beyondLimit("more than %d files", maxEntries)
	}
	return ctx.Err()
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

// limited returns a reader that ends with ctx or at the limit, and that repeats its first error.
func (s *search) limited(ctx context.Context, r io.Reader) io.Reader {
	var err error
	return readerFunc(func(p []byte) (n int, _ error) {
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return 0, err
		}
		if n, err = r.Read(p); s.unpacked.Add(int64(n)) > maxBytes {
			err = beyondLimit("more than %d GiB in all layers together", maxBytes>>30)
		}
		if err != nil && aborts(err) {
			s.aborted.CompareAndSwap(nil, new(err))
		}
		return n, err
	})
}

// reporting reports the progress of reading an input. Detecting its format is not worth a report.
func (s *search) reporting(r io.Reader, size int64) io.Reader {
	var done int64
	return readerFunc(func(p []byte) (int, error) {
		n, err := r.Read(p)
		if done += int64(n); done > chunkSize {
			s.options.Progress.Report(stage, done, size)
		}
		return n, err
	})
}

// A candidate is a database, or a file that may hide one.
type candidate struct {
	place
	db, wal string
	own     fs.FileInfo
	hashed  *prefixHash
	err     error
}

// whole returns the data directory of an archived database that is in one, and else the candidate's place.
func (c candidate) whole() place {
	if isMemberDB(c.entry) {
		return c.parent().parent()
	}
	return c.place
}

func isMemberDB(entry string) bool { return strings.HasSuffix("/"+entry, "/snap/db") }

func within(entry, dir string) bool { return strings.HasPrefix(entry+"/", dir+"/") }

// leadsToChosen reports whether an entry is part of the chosen one, or an archive with it.
func (s *search) leadsToChosen(entry string) bool {
	return s.chosen == "" || s.chosen == "." || within(entry, s.chosen) || within(s.chosen, entry)
}

func (s *search) wants(c candidate) bool {
	return s.chosen == "" || within(c.entry, s.chosen) || c.whole().entry == s.chosen
}

// choose makes the only candidate the result.
func (s *search) choose() error {
	switch {
	case len(s.found) > 1:
		return s.withBeside(s.listCandidates())
	case len(s.found) == 1:
	case len(s.logs) == 1: // reading the log tells v2 data from a lost database
		s.WAL = s.dirs[s.logs[0]]
		s.DB = filepath.Join(cmp.Or(s.dirs[strings.TrimSuffix(s.logs[0], "wal")+"snap"], s.WAL), "db")
		return nil
	case s.chosen != "" && s.refused == formatUnknown:
		return fail.New(fail.Usage, fmt.Errorf("no database found at %q", s.chosen),
			"omit the # and the path after it to search all entries")
	default:
		return s.refused.refusal()
	}
	c := s.found[0]
	if c.err != nil {
		return fmt.Errorf("%s: %w", term.Clean(cmp.Or(c.entry, c.input)), c.err)
	}
	s.DB, s.WAL, s.Time = c.db, c.wal, c.time.UTC()
	s.layers, s.own, s.hashed = c.layers, c.own, c.hashed
	if path.Base(c.entry) == "db" {
		s.WAL = s.logOf(c)
	} else if len(s.logs) > 0 {
		s.warn("a write-ahead log without its database is left out")
	}
	if s.deltas > 0 {
		s.warn("the changes in %s of Gardener are left out",
			term.Counted(s.deltas, "incremental snapshot", "incremental snapshots"))
	}
	return nil
}

// logOf returns the log beside an archived database, or else the archive's only one, as with --wal-dir.
func (s *search) logOf(c candidate) string {
	beside := c.whole()
	if beside.entry = path.Join(beside.entry, "wal"); slices.Contains(s.logs, beside.String()) {
		return s.dirs[beside.String()]
	}
	if len(s.logs) == 1 && !strings.HasSuffix(s.logs[0], "member/wal") { // that would be another member's
		return s.dirs[s.logs[0]]
	}
	return ""
}

func (f *File) warn(format string, a ...any) {
	f.Warnings = append(f.Warnings, fmt.Sprintf(format, a...))
}

func (s *search) listCandidates() error {
	const shown = 10
	slices.SortStableFunc(s.found, func(a, b candidate) int { return b.time.Compare(a.time) })
	typed := func(c candidate) string { return hint.Command{Words: []string{c.whole().String()}}.String() }
	lines, example := []string{fmt.Sprintf("%d candidates found, the newest first:", len(s.found))}, ""
	for _, c := range s.found[:min(shown, len(s.found))] {
		line := typed(c)
		if c.err != nil {
			line += fmt.Sprintf("  (%v)", c.err)
		} else if example = cmp.Or(example, line); !c.time.IsZero() {
			line += "  " + term.Time(c.time)
		}
		lines = append(lines, "  "+term.Clean(line))
	}
	if more := len(s.found) - shown; more > 0 {
		lines = append(lines, fmt.Sprintf("  and %d more", more))
	}
	return fail.New(fail.Usage, errors.New(strings.Join(lines, "\n")),
		"name one of them, as in --from-file "+term.Clean(cmp.Or(example, typed(s.found[0]))))
}
