package survivor

import (
	"bufio"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/client/pkg/v3/fileutil"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/internal/rootdir"
)

// Position is the place of an entry in the raft log. Raft elects the member whose last entry has the highest
// position.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Compare compares positions as raft does: the term decides, then the index.
func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Term, q.Term), cmp.Compare(p.Index, q.Index))
}

// String implements fmt.Stringer.
func (p Position) String() string { return fmt.Sprintf("term %d, index %d", p.Term, p.Index) }

// raftLog is what a write-ahead log says.
type raftLog struct {
	member, cluster uint64
	last            Position
	commit          uint64
	term, vote      uint64  // of the last state
	tail            []Entry // those above commit and floor, the newest last
	floor           uint64
	wanted          Position
	kept            bool   // the log has the wanted entry, and no new leader has overridden it
	reconfigured    uint64 // the index of the last change of members
	torn            bool   // the last record is incomplete
	v2              v2Content

	span      span
	named     uint64      // the first index, as the name of the first segment has it
	snapshots []Position  // the raft snapshots that are committed, the newest last
	segment   io.ReaderAt // the last one, while the log is read
	updates   []memberUpdate
	visit     func(*raftpb.Entry) error // unless nil, it gets the entries instead
}

// mostTail bounds the memory for entries that were never committed, as an isolated leader has them.
const mostTail = 1 << 18

// readLog reads the log of a member without changing it, and without keeping its entries. Those up to floor
// are known to be committed. It also looks for one entry.
func readLog(dir string, floor uint64, wanted Position) (raftLog, error) {
	l := raftLog{floor: floor, wanted: wanted}
	err := l.read(dir)
	l.snapshots = slices.DeleteFunc(l.snapshots, func(s Position) bool { return s.Index > l.commit })
	return l, err
}

func (l *raftLog) read(dir string) error {
	files, closeAll, err := l.open(dir)
	if err != nil {
		return err
	}
	defer closeAll()
	d := wal.NewDecoder(files...)
	for {
		var rec walpb.Record
		err := d.Decode(&rec)
		// The last record of a killed etcd can be incomplete. It was acknowledged to nobody.
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			l.torn = !errors.Is(err, io.EOF)
			break
		}
		if err == nil {
			err = l.add(d, &rec)
		}
		if err != nil {
			return fmt.Errorf("read the write-ahead log %s: %w", dir, err)
		}
	}
	if l.cluster == 0 {
		return fmt.Errorf("read the write-ahead log %s: it does not name its cluster", dir)
	}
	if l.visit != nil { // the first reading has checked the rest
		return nil
	}
	// A hole in an earlier segment has failed the checksum with which the next one begins.
	err = l.checkRest(io.NewSectionReader(l.segment, d.LastOffset(), maxSegment))
	if err != nil {
		return fmt.Errorf("read the write-ahead log %s: %w", dir, err)
	}
	return nil
}

// maxSegment bounds the memory for one record. etcd begins another segment after 64 MB.
const maxSegment = 1 << 30

// open opens the segments, the oldest first. After a gap it begins again.
func (l *raftLog) open(dir string) (files []fileutil.FileReader, closeAll func(), err error) {
	names, err := rootdir.Names(dir)
	if err != nil {
		return nil, nil, err
	}
	var open []*os.File
	closeAll = func() {
		for _, f := range open {
			_ = f.Close()
		}
	}
	var previous uint64
	for _, name := range names { // their names sort by number
		if !strings.HasSuffix(name, ".wal") {
			continue
		}
		var seq, index uint64
		if _, err := fmt.Sscanf(name, "%016x-%016x.wal", &seq, &index); err != nil {
			continue // etcd ignores it, too
		}
		f, err := rootdir.Open(filepath.Join(dir, name))
		if err != nil {
			closeAll()
			return nil, nil, err
		}
		open = append(open, f)
		if st, err := f.Stat(); err != nil || st.Size() > maxSegment {
			closeAll()
			return nil, nil, fmt.Errorf("%s is no segment of etcd's log: too large", f.Name())
		}
		if files == nil || seq != previous+1 {
			files, l.named = nil, index
		}
		l.segment = f
		files, previous = append(files, fileutil.NewFileReader(f)), seq
	}
	if len(files) == 0 {
		closeAll()
		return nil, nil, fmt.Errorf("%s has no write-ahead log", dir)
	}
	return files, closeAll, nil
}

// add adds a record, as etcd's own reader does (server/v3 storage/wal/wal.go, ReadAll).
func (l *raftLog) add(d wal.Decoder, rec *walpb.Record) error {
	switch rec.GetType() {
	case wal.EntryType:
		var e raftpb.Entry
		if err := proto.Unmarshal(rec.GetData(), &e); err != nil {
			return fmt.Errorf("undecodable entry: %w", err)
		}
		return l.addEntry(&e)
	case wal.StateType:
		var s raftpb.HardState
		if err := proto.Unmarshal(rec.GetData(), &s); err != nil {
			return fmt.Errorf("undecodable state: %w", err)
		}
		l.commit = s.GetCommit()
		l.term, l.vote = s.GetTerm(), s.GetVote()
		l.dropCommitted()
	case wal.SnapshotType:
		var s walpb.Snapshot
		if err := proto.Unmarshal(rec.GetData(), &s); err != nil {
			return fmt.Errorf("undecodable snapshot record: %w", err)
		}
		l.snapshots = append(l.snapshots, Position{s.GetTerm(), s.GetIndex()})
		if s.GetIndex() > l.last.Index { // received from the leader
			l.last = Position{s.GetTerm(), s.GetIndex()}
		}
	case wal.MetadataType:
		var m etcdserverpb.Metadata
		if err := proto.Unmarshal(rec.GetData(), &m); err != nil {
			return fmt.Errorf("undecodable metadata: %w", err)
		}
		l.member, l.cluster = m.GetNodeID(), m.GetClusterID()
	case wal.CrcType:
		if sum := d.LastCRC(); sum != 0 && rec.Validate(sum) != nil {
			return wal.ErrCRCMismatch
		}
		d.UpdateCRC(rec.GetCrc())
	default:
		return fmt.Errorf("unknown record type %d", rec.GetType())
	}
	return nil
}

func (l *raftLog) addEntry(e *raftpb.Entry) error {
	if l.visit != nil {
		return l.visit(e)
	}
	l.last = Position{e.GetTerm(), e.GetIndex()}
	l.span.extend(l.last)
	if e.GetType() == raftpb.EntryNormal {
		l.v2.addRequest(e.GetData())
	} else {
		l.reconfigured = e.GetIndex()
	}
	if u := updateOf(e); u.id != 0 {
		l.updates = append(l.updates, u)
	}
	l.cutTail(e.GetIndex()) // a new leader has overridden the rest
	if l.last.Index <= l.wanted.Index {
		l.kept = l.last == l.wanted
	}
	if e.GetIndex() > max(l.commit, l.floor) {
		if len(l.tail) == mostTail {
			return fmt.Errorf("more than %d entries are not committed", mostTail)
		}
		l.tail = append(l.tail, describeEntry(e))
	}
	return nil
}

// cutTail removes entries from an index on.
func (l *raftLog) cutTail(from uint64) {
	n := len(l.tail)
	for n > 0 && l.tail[n-1].Index >= from {
		n--
	}
	l.tail = l.tail[:n]
}

func (l *raftLog) dropCommitted() {
	n := 0
	for n < len(l.tail) && l.tail[n].Index <= l.commit {
		n++
	}
	l.tail = l.tail[n:]
}

// Committed returns the highest index that a write-ahead log knows to be committed, as far as it can be read.
func Committed(walDir string) uint64 {
	log, _ := readLog(walDir, 0, Position{})
	return log.commit
}

// span is the part of a log that has no gap, up to its last entry.
type span struct {
	after, end uint64     // it has the indexes above after, up to end
	terms      []Position // the first entry of each term
}

// extend adds an entry, which replaces those from its index on.
func (s *span) extend(p Position) {
	if p.Index > s.end+1 || p.Index <= s.after {
		s.after, s.terms = max(p.Index, 1)-1, nil
	}
	for len(s.terms) > 0 && s.terms[len(s.terms)-1].Index >= p.Index {
		s.terms = s.terms[:len(s.terms)-1]
	}
	if len(s.terms) == 0 || s.terms[len(s.terms)-1].Term != p.Term {
		s.terms = append(s.terms, p)
	}
	s.end = p.Index
}

// termAt returns the term of an entry; 0 if it is outside.
func (s *span) termAt(index uint64) uint64 {
	for _, first := range slices.Backward(s.terms) {
		if first.Index <= index && index <= s.end {
			return first.Term
		}
	}
	return 0
}

func (s *span) has(p Position) bool { return s.termAt(p.Index) == p.Term }

// continues reports whether the log has everything that happened after an index. A raft snapshot from the
// leader stands for entries that it lacks.
func (l *raftLog) continues(index uint64) bool {
	return l.span.after <= index && !slices.ContainsFunc(l.snapshots, func(s Position) bool {
		return s.Index > index && !l.span.has(s)
	})
}

// isWhole reports whether the log begins with the cluster. That of a restored cluster also begins at index 1,
// but with a raft snapshot from before the first election.
func (l *raftLog) isWhole() bool {
	restored := slices.ContainsFunc(l.snapshots, func(s Position) bool { return s.Term == 1 && s.Index > 0 })
	return l.continues(0) && !restored
}

// again reads a log once more, and visits the entries of its span. The first reading has reported any damage.
func (l *raftLog) again(ctx context.Context, dir string, visit func(*raftpb.Entry)) {
	visited := l.span.after
	reader := raftLog{visit: func(e *raftpb.Entry) error {
		if e.GetIndex() > visited && l.span.has(Position{e.GetTerm(), e.GetIndex()}) {
			visited = e.GetIndex()
			visit(e)
		}
		return ctx.Err()
	}}
	_ = reader.read(dir)
}

// requests is again for the entries that do not change the members.
func (l *raftLog) requests(ctx context.Context, dir string, visit func(index uint64, request []byte)) {
	l.again(ctx, dir, func(e *raftpb.Entry) {
		if e.GetType() == raftpb.EntryNormal {
			visit(e.GetIndex(), e.GetData())
		}
	})
}

// A record of the log follows eight bytes whose lower seven are its length, and is padded to a multiple of
// eight (server/v3 storage/wal/encoder.go).
const (
	frameBytes     = 8
	frameLength    = 1<<56 - 1
	mostStateBytes = 64
)

// checkRest reads what follows the log's apparent end. etcd takes zeros for the end, since that is what an
// unfinished write leaves. But if a later record says that further entries were committed, a page was lost.
func (l *raftLog) checkRest(rest io.Reader) error {
	r := bufio.NewReaderSize(rest, 1<<20)
	for {
		b, err := r.Peek(frameBytes + mostStateBytes)
		if len(b) <= frameBytes && errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		commit := commitOfFrame(b)
		if commit > l.last.Index {
			return fmt.Errorf("it has a hole after index %d, and index %d was committed", l.last.Index, commit)
		}
		_, _ = r.Discard(frameBytes) // Peek has read them
	}
}

// commitOfFrame returns 0 unless a record of raft's state begins here.
func commitOfFrame(b []byte) uint64 {
	length, data := binary.LittleEndian.Uint64(b)&frameLength, b[frameBytes:]
	if length == 0 || length > uint64(len(data)) {
		return 0
	}
	var record walpb.Record
	var state raftpb.HardState
	if proto.Unmarshal(data[:length], &record) != nil || record.GetType() != wal.StateType ||
		proto.Unmarshal(record.GetData(), &state) != nil {
		return 0
	}
	return state.GetCommit()
}
