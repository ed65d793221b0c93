package recorder

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

// A segment's file appears whole or not at all, under the name that [SpoolFileName] gives it.
const (
	tempPrefix    = ".record-tmp-"
	damagedEnding = ".damaged"
)

// openQueue creates the spool directory if necessary and takes over its segments.
func openQueue(dir string, limit int64, log *slog.Logger) (*queue, error) {
	if err := rootdir.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create spool directory: %w", err)
	}
	lock, err := lockSpool(dir)
	if err != nil {
		return nil, err
	}
	q := &queue{dir: dir, lock: lock, max: limit, log: log, changed: make(chan struct{})}
	q.end = spoolEnd{path: filepath.Join(dir, spoolEndName), log: log}
	if err := q.takeOver(); err != nil {
		_ = lock.Close()
		return nil, err
	}
	return q, nil
}

// ErrInUse is returned when another recorder, perhaps one that is about to end, uses the spool directory.
var ErrInUse = errors.New("the spool directory is in use")

// lockSpool excludes other recorders until the file is closed or the process ends.
func lockSpool(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, fmt.Errorf("open spool directory: %w", err)
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrInUse
	}
	if err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("lock spool directory %s: %w", dir, err)
	}
	return f, nil
}

// takeOver reads what an earlier process left.
func (q *queue) takeOver() error {
	if err := snapshot.CleanSpool(q.dir); err != nil {
		return err
	}
	files, err := os.ReadDir(q.dir)
	if err != nil {
		return fmt.Errorf("read spool directory: %w", err)
	}
	q.end.read()
	for _, f := range files {
		if f.Name() == spoolEndName {
			continue
		}
		if strings.HasPrefix(f.Name(), tempPrefix) || strings.HasPrefix(f.Name(), "."+spoolEndName) {
			// What a killed process was writing.
			if err := os.Remove(filepath.Join(q.dir, f.Name())); err != nil {
				return fmt.Errorf("clean spool directory: %w", err)
			}
			continue
		}
		s, err := readSpooled(q.dir, f)
		if err != nil {
			q.log.Warn("unknown file in the spool directory ignored", "file", f.Name(), "error", err)
			continue
		}
		q.items = append(q.items, s)
		q.addSize(s, 1)
	}
	slices.SortFunc(q.items, func(a, b *pending) int {
		return cmp.Or(strings.Compare(a.seg.Timeline.String(), b.seg.Timeline.String()),
			cmp.Compare(a.seg.First, b.seg.First))
	})
	return nil
}

// close spools what is still in memory and leaves the directory to the next recorder.
func (q *queue) close() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	defer func() { _ = q.lock.Close() }()
	for _, s := range q.items {
		if s.data == nil {
			continue
		}
		if err := q.save(s); err != nil {
			return fmt.Errorf(
				"segment %s accepted by neither store nor spool directory, lost unless etcd still "+
					"has it when recording resumes: %w", s.seg.Key, err)
		}
	}
	return nil
}

// pending is a segment that is not in the store yet: in memory, or in a file of the spool directory.
type pending struct {
	seg   object.Segment
	sum   [sha256.Size]byte
	data  []byte // nil if it is in a file
	path  string
	since time.Time      // when its first change came; zero if an earlier process recorded it
	end   coord.Recorded // the log's mark at its end
}

// spool moves the segment from memory to a file.
func (s *pending) spool(dir string) error {
	err := s.writeFile(dir, func(w io.Writer) error {
		_, err := w.Write(s.data)
		return err
	})
	if err == nil {
		s.data = nil
	}
	return err
}

// writeFile makes the segment's file, durable, of the bytes that write writes.
func (s *pending) writeFile(dir string, write func(io.Writer) error) error {
	f, err := os.CreateTemp(dir, tempPrefix)
	if err != nil {
		return fmt.Errorf("spool segment: %w", err)
	}
	sum := sha256.New()
	if err = write(io.MultiWriter(f, sum)); err == nil {
		err = rootdir.InheritOwner(f)
	}
	if err == nil {
		s.seg.Size, err = f.Seek(0, io.SeekCurrent)
	}
	written := s.sum
	if s.data == nil { // it was never in memory
		written = [sha256.Size]byte(sum.Sum(nil))
	}
	path := filepath.Join(dir, SpoolFileName(s.seg.Key, written))
	if err == nil {
		err = atomicfile.Commit(f, path, true)
	}
	if err != nil {
		_ = f.Close()
		_ = os.Remove(f.Name())
		return fmt.Errorf("spool segment: %w", err)
	}
	// Only now: after a failure, the segment in memory is still good.
	s.path, s.sum = path, written
	return nil
}

// readSpooled trusts a file's name; the upload compares its bytes with the hash in it.
func readSpooled(dir string, f os.DirEntry) (*pending, error) {
	seg, sum, err := ParseSpoolFileName(f.Name())
	if err != nil {
		return nil, err
	}
	info, err := f.Info()
	if err != nil {
		return nil, err
	}
	seg.Size = info.Size()
	return &pending{seg: seg, sum: sum, path: filepath.Join(dir, f.Name())}, nil
}

// open returns the segment's bytes. Close them after use.
func (s *pending) open() (io.ReadCloser, error) {
	if s.data != nil {
		return io.NopCloser(bytes.NewReader(s.data)), nil
	}
	f, err := rootdir.Open(s.path)
	if err != nil {
		return nil, fmt.Errorf("read spooled segment: %w", err)
	}
	return f, nil
}

// source describes the segment for an upload from r.
func (s *pending) source(r io.Reader) store.Source {
	return store.Source{Reader: r, Size: s.seg.Size, SHA256: s.sum}
}

// intact reports whether the segment's bytes are still those that were written. An error means that they
// cannot be read.
func (s *pending) intact() (bool, error) {
	r, err := s.open()
	if err != nil {
		return false, err
	}
	defer func() { _ = r.Close() }()
	sum := sha256.New()
	n, err := io.Copy(sum, r)
	if err != nil {
		return false, fmt.Errorf("read spooled segment: %w", err)
	}
	return n == s.seg.Size && [sha256.Size]byte(sum.Sum(nil)) == s.sum, nil
}

// move gives the segment another timeline, which has no mark.
func (s *pending) move(dir string, to object.Timeline) error {
	key := object.SegmentKey(to, s.seg.First, s.seg.Last, s.seg.ID, s.seg.Encrypted)
	if s.path != "" {
		path := filepath.Join(dir, SpoolFileName(key, s.sum))
		if err := os.Rename(s.path, path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("move a spooled segment: %w", err)
		}
		s.path = path
	}
	s.seg.Timeline, s.seg.Key, s.end.Gaps = to, key, nil
	return nil
}

// setAside renames a damaged file, so that it can be inspected.
func (s *pending) setAside() error {
	if s.path == "" {
		return nil
	}
	if err := os.Rename(s.path, s.path+damagedEnding); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("set a damaged segment aside: %w", err)
	}
	return nil
}

// The spool's end is a mark as in the store (coord.Recorded), beside the spooled segments. The next process
// recognises the history by it if the store does not answer, or knows less than the spool.
const (
	spoolEndName   = "end.json"
	spoolEndKind   = "spooled"
	spoolEndFormat = 1
	spoolEndMax    = 1 << 20
)

// spoolEnd is what is known of the end of what was spooled. The queue's lock guards it.
type spoolEnd struct {
	path   string
	log    *slog.Logger
	mark   coord.Recorded
	stored bool // the store's mark says as much
}

// read takes over the end that an earlier process noted. One that cannot be read counts as missing: then
// nothing is proven.
func (e *spoolEnd) read() {
	doc, err := rootdir.ReadFile(e.path, spoolEndMax)
	if err == nil {
		err = object.Unseal(spoolEndKind, spoolEndFormat, doc, &e.mark)
	}
	if err != nil {
		e.mark = coord.Recorded{}
		if !errors.Is(err, fs.ErrNotExist) {
			e.log.Warn("end of the spool not readable", "file", e.path, "error", err)
		}
	}
}

// write makes the end durable. A failure is no reason to stop: without the end, the next process demands a
// full snapshot.
func (e *spoolEnd) write(mark coord.Recorded) {
	if e.mark.Ended != "" && e.mark.Timeline == mark.Timeline && mark.Ended == "" {
		return // what is spooled now came before the end
	}
	e.mark, e.stored = mark, false
	doc, err := object.Seal(spoolEndKind, spoolEndFormat, mark)
	if err == nil {
		err = atomicfile.Write(e.path, doc, 0o600)
	}
	if err != nil {
		e.log.Warn("end of the spool not written", "error", err)
	}
}

// tidy removes the end of an empty spool once the store knows as much. Segments may be stored before the
// history was compared.
func (e *spoolEnd) tidy() {
	if !e.stored || e.mark.Timeline == (object.Timeline{}) {
		return
	}
	e.mark = coord.Recorded{}
	if err := os.Remove(e.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		e.log.Warn("end of an empty spool not removed", "error", err)
	}
}

// noteEnded notes in the spool that a timeline has ended, and whether the store knows.
func (q *queue) noteEnded(mark coord.Recorded, stored bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !stored || len(q.items) > 0 {
		q.end.write(mark)
	}
	q.end.stored = stored
	q.advance()
}

// noteMark notes that the store has a mark.
func (q *queue) noteMark(rec coord.Recorded) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if rec.Timeline != q.end.mark.Timeline || rec.Check >= q.end.mark.Check {
		q.end.stored = true
		q.advance()
	}
}

// endOf returns the mark of the spool's end, and whether it is of the timeline.
func (q *queue) endOf(t object.Timeline) (coord.Recorded, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.end.mark, q.end.mark.Timeline == t
}

// A file is named <segment's key, its slashes replaced>~<SHA-256 of its bytes>. The next release reads what
// this one has left, so the form is fixed.
const (
	spoolSeparator = "~"
	spoolSlash     = "_" // in no spooled key: the upload adds the signature, which can have it
)

// SpoolFileName returns the name of the file that holds the segment with this key and hash.
func SpoolFileName(key string, sum [sha256.Size]byte) string {
	return strings.ReplaceAll(key, "/", spoolSlash) + spoolSeparator + hex.EncodeToString(sum[:])
}

// ParseSpoolFileName is the inverse of [SpoolFileName]. It rejects a name with a further ending, such as that
// of a damaged file.
func ParseSpoolFileName(name string) (object.Segment, [sha256.Size]byte, error) {
	key, digits, _ := strings.Cut(name, spoolSeparator)
	seg, err := object.ParseSegmentKey(strings.ReplaceAll(key, spoolSlash, "/"))
	if err != nil {
		return object.Segment{}, [sha256.Size]byte{}, err
	}
	sum, err := hex.DecodeString(digits)
	if err != nil || len(sum) != sha256.Size {
		return object.Segment{}, [sha256.Size]byte{}, errors.New("its name does not end in a SHA-256")
	}
	return seg, [sha256.Size]byte(sum), nil
}

// SpooledThrough returns the last spooled revision of each timeline. It returns none if the directory is
// missing, or belongs to another user.
func SpooledThrough(dir string) map[object.Timeline]object.Revision {
	last := map[object.Timeline]object.Revision{}
	names, _ := rootdir.Names(dir)
	for _, name := range names {
		seg, _, err := ParseSpoolFileName(name)
		if err == nil {
			last[seg.Timeline] = max(last[seg.Timeline], seg.Last)
		}
	}
	return last
}
