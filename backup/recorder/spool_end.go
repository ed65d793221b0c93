package recorder

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/atomicfile"
	"etcd-steward/internal/rootdir"
)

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
