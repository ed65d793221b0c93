package survivor

import (
	"context"
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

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
