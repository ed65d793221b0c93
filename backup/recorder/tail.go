package recorder

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"
	"os"
	"slices"
	"time"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
	"etcd-steward/backup/timeline"
	"etcd-steward/internal/plaintext"
)

// trouble is why a session ended, if reconnecting alone does not help.
type trouble int

const (
	watchOmits   trouble = iota + 1 // revisions up to rev; another watch may deliver them
	watchRepeats                    // revisions that it has sent
	watchSilent                     // although its member has news
	logBehind                       // so far that catching up would harm the member
	// an event of revision rev is too large for a segment; later revisions can be recorded
	eventOversized
	historyChanged // at the recorded revision rev
	uncompared     // the watch has no event of the recorded revision rev
	timelineEnded
)

// troubleError ends a session, and decides how the log continues.
type troubleError struct {
	trouble
	rev  object.Revision
	text string
}

func (e *troubleError) Error() string { return e.text }

func newTrouble(what trouble, rev object.Revision, format string, args ...any) error {
	return &troubleError{what, rev, fmt.Sprintf(format, args...)}
}

const (
	leasesMax  = 10000
	scratchMax = 4 << 20
	eventHead  = 32 // at least an event's framing and revision key
)

// tail is the end of the change log. It turns a watch's messages into records, revision by revision, and
// holds those of the open segment. It enforces contiguity: no hole, no repetition, no partial revision.
type tail struct {
	buf buffer
	// have is the last revision that is recorded whole, stored or in buf; first is the first one in buf.
	have, first object.Revision
	// main and sub are those of the watch's last event; main is beyond have while its revision is partial.
	main object.Revision
	sub  int64
	open bool // more events of main may follow: its message has not ended
	// events is the number in buf of whole revisions, length their bytes. partial is the number of the
	// revision that is not whole. last is where the last whole one begins in buf.
	events, partial int64
	length, last    int64
	since           time.Time // when the first event in buf came
	leases          []int64   // of events since leases were last read; bounded by leasesMax
	keys            keySpan
	// count is the number of keys at have, or uncounted. growth is what the partial revision adds.
	count, growth int64
	// firsts has the first records of the latest revisions that a watch has sent.
	firsts [2 * replayMax]timeline.Fact
	// inDoubt means that no revision may follow have before the history was compared again.
	inDoubt bool

	check fingerprint // what the revision must be when the watch passes it; zero: nothing to check
	sum   hash.Hash
	seen  fingerprint // of the check's revision, as the watch sends it

	dates
	scratch []byte
}

// resume prepares for a watch that begins at a revision, at most one after have. What it sends again is
// checked and not recorded.
func (t *tail) resume(from object.Revision, check fingerprint) {
	t.rollback()
	t.main, t.open = from-1, false
	t.check, t.seen, t.sum = check, fingerprint{}, sha256.New()
}

// rollback removes a partial revision.
func (t *tail) rollback() {
	t.buf.Truncate(t.length)
	t.partial, t.growth = 0, 0
	t.main, t.open = t.have, false
}

// restart moves the end of the log, behind a gap or at the start. What was recorded must have been sealed.
func (t *tail) restart(have object.Revision) error {
	t.have, t.dates, t.keys = have, dates{}, keySpan{}
	t.count, t.growth, t.inDoubt = uncounted, 0, false
	t.main, t.open = have, false
	return t.reset()
}

// reset empties buf after its revisions were sealed. The watch keeps its position: it may still be sending
// recorded revisions again.
func (t *tail) reset() error {
	t.events, t.partial, t.length, t.last, t.first = 0, 0, 0, 0, 0
	t.hasMarked = false
	return t.buf.Reset()
}

// empty reports whether buf has no whole revision.
func (t *tail) empty() bool { return t.events == 0 }

// halfway reports whether buf ends in a partial revision.
func (t *tail) halfway() bool { return t.partial > 0 }

// addResponse adds one message of the watch.
func (t *tail) addResponse(r *WatchResponse, now time.Time) error {
	if r.Progress() {
		return t.addProgress(r.Revision)
	}
	err := r.Each(func(ev revision.Record, lease int64) error { return t.addEvent(ev, lease, now) })
	if err != nil || r.Fragment || r.Events == 0 {
		return err
	}
	return t.endBatch(now)
}

// endBatch notes that the last event was the last of its revision.
func (t *tail) endBatch(now time.Time) error {
	if t.halfway() {
		t.completeRevision()
		t.dateByArrival(now)
	}
	t.open = false
	return t.compareCheck(t.main)
}

func (t *tail) addEvent(ev revision.Record, lease int64, now time.Time) error {
	if ev.Revision == t.main && t.open {
		t.sub++
	} else if err := t.beginRevision(ev.Revision, now); err != nil {
		return err
	}
	ev.Sub = t.sub
	if size := eventHead + len(ev.Value); size > changelog.MaxEvent {
		return newTrouble(eventOversized, t.main,
			"revision %d has an event of %d MiB, more than the %d MiB that the change log can hold",
			t.main, (size+1<<20-1)>>20, changelog.MaxEvent>>20)
	}
	if cap(t.scratch) > scratchMax {
		t.scratch = nil // one large event is no reason to keep its memory
	}
	t.scratch = changelog.AppendEvent(t.scratch[:0], ev)
	if ev.Sub == 0 && (t.main > t.have || t.empty()) { // a replay must not displace those of buf
		t.firsts[int(t.main)%len(t.firsts)] = timeline.RecordFact(ev)
	}
	if t.main == t.check.Revision {
		t.sum.Write(t.scratch)
		if ev.Sub == 0 {
			t.seen = fingerprint{Revision: t.main, first: timeline.RecordFact(ev)}
		}
	}
	if t.main <= t.have {
		return nil
	}
	if t.partial == 0 && t.events == 0 {
		t.first, t.since = t.main, now
	}
	t.partial++
	t.growth += t.keys.addEvent(ev)
	if lease != 0 && len(t.leases) < leasesMax {
		t.leases = append(t.leases, lease)
	}
	_, err := t.buf.Write(t.scratch)
	return err
}

// beginRevision begins the revision of its first event.
func (t *tail) beginRevision(rev object.Revision, now time.Time) error {
	switch {
	case rev <= t.main:
		return newTrouble(watchRepeats, rev, "the watch sent revision %d again, after %d", rev, t.main)
	case rev > t.have && t.inDoubt:
		return errAgain
	case rev != t.main+1 && rev > t.have+1:
		return omitted(max(t.main, t.have), rev-1)
	}
	t.completeRevision()
	if err := t.compareCheck(rev - 1); err != nil {
		return err
	}
	t.main, t.sub, t.open = rev, 0, true
	if rev == t.have+1 {
		return t.markBeforeNext(now)
	}
	return nil
}

func omitted(have, to object.Revision) error {
	return newTrouble(watchOmits, to, "the watch omitted revisions %d to %d", have+1, to)
}

// completeRevision counts the revision at the end of buf as whole: the next one has begun, or the message has
// ended.
func (t *tail) completeRevision() {
	if t.partial == 0 {
		return
	}
	t.last, t.length = t.length, t.buf.Len()
	t.events += t.partial
	if t.count != uncounted {
		t.count += t.growth
	}
	t.partial, t.growth, t.have = 0, 0, t.main
	t.dateBySamples()
}

// compareCheck ends the check once the watch has passed its revision.
func (t *tail) compareCheck(passed object.Revision) error {
	c := t.check
	if c.Revision == 0 || passed < c.Revision {
		return nil
	}
	t.check = fingerprint{}
	t.sum.Sum(t.seen.SHA256[:0])
	v := timeline.Compare(timeline.Past{Reach: c.Revision, Facts: c.facts()},
		timeline.Present{Facts: t.seen.facts()})
	switch v.Answer {
	case timeline.Different:
		return newTrouble(historyChanged, c.Revision, "%s", v.Why)
	case timeline.CannotTell:
		return newTrouble(uncompared, c.Revision, "%s", v.Why)
	case timeline.Same:
	}
	return nil
}

// addProgress notes that everything up to a revision has been sent.
func (t *tail) addProgress(rev object.Revision) error {
	if t.halfway() {
		return fmt.Errorf("the watch reports progress in the middle of revision %d", t.main)
	}
	if have := max(t.main, t.have); rev > have {
		return omitted(have, rev) // every revision has an event
	}
	if rev < t.have {
		return nil // a member that lags
	}
	t.main = t.have
	return t.compareCheck(t.have)
}

// fingerprint returns that of the last whole revision in buf.
func (t *tail) fingerprint() (fingerprint, error) {
	f, sum := fingerprint{Revision: t.have, first: t.firstRecord(t.have)}, sha256.New()
	for r, err := range changelog.Records(t.buf.Section(t.last, t.length)) {
		if err != nil {
			return fingerprint{}, err
		}
		if r.Kind == changelog.KindEvent {
			t.scratch = r.Append(t.scratch[:0])
			sum.Write(t.scratch)
		}
	}
	sum.Sum(f.SHA256[:0])
	return f, nil
}

// firstRecord returns the fact about a recent revision, or about another one if no watch has sent that.
func (t *tail) firstRecord(rev object.Revision) timeline.Fact {
	return t.firsts[int(rev)%len(t.firsts)]
}

// buffer holds the open segment's records: in memory, or in an unlinked file if one transaction is too large.
type buffer struct {
	dir   string
	limit int // bytes held in memory
	mem   []byte
	file  *os.File
	saved int64 // bytes in file; mem follows them
}

// bufferMin is the size of an idle cluster's buffer.
const bufferMin = 64 << 10

// Len returns the number of bytes in the buffer.
func (b *buffer) Len() int64 { return b.saved + int64(len(b.mem)) }

// Write appends p.
func (b *buffer) Write(p []byte) (int, error) {
	if len(b.mem) > 0 && len(b.mem)+len(p) > b.limit {
		if err := b.spill(); err != nil {
			return 0, fmt.Errorf("spool a large transaction: %w", err)
		}
	}
	if need := len(b.mem) + len(p); need > cap(b.mem) { // doubling leaves less behind than append does
		b.mem = slices.Grow(b.mem, max(need, min(b.limit, max(bufferMin, 2*need)))-len(b.mem))
	}
	b.mem = append(b.mem, p...)
	return len(p), nil
}

func (b *buffer) spill() error {
	if b.file == nil {
		f, err := plaintext.Unnamed(b.dir)
		if err != nil {
			return err
		}
		b.file = f
	}
	if _, err := b.file.WriteAt(b.mem, b.saved); err != nil {
		return err
	}
	b.saved += int64(len(b.mem))
	b.mem = b.mem[:0]
	return nil
}

// Truncate removes what follows the first n bytes.
func (b *buffer) Truncate(n int64) {
	if n >= b.saved {
		b.mem = b.mem[:n-b.saved]
		return
	}
	b.saved, b.mem = n, b.mem[:0]
}

// Section returns a reader of the bytes between two offsets, valid until the next change of the buffer.
func (b *buffer) Section(from, to int64) io.Reader {
	return io.MultiReader(io.NewSectionReader(b.file, from, max(0, min(to, b.saved)-from)),
		bytes.NewReader(b.mem[max(from, b.saved)-b.saved:max(to, b.saved)-b.saved]))
}

// Reset empties the buffer and closes the file. Memory is kept, unless one large event had made it large.
func (b *buffer) Reset() error {
	b.mem, b.saved = b.mem[:0], 0
	if cap(b.mem) > 2*b.limit {
		b.mem = nil
	}
	f := b.file
	b.file = nil
	if f == nil {
		return nil
	}
	if err := f.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
		return fmt.Errorf("close a spooled transaction: %w", err)
	}
	return nil
}
