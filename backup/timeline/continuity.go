package timeline

import (
	"fmt"

	"etcd-steward/backup/repo/object"
)

// Answer says whether two histories are one.
type Answer int

// The answers. Without evidence, it is CannotTell.
const (
	CannotTell Answer = iota
	Same
	Different
)

// Verdict is an answer with its reason, which is empty for Same.
type Verdict struct {
	Answer Answer
	Why    string
}

// Contradiction returns the reason for Different, and "" for any other answer.
func (v Verdict) Contradiction() string {
	if v.Answer != Different {
		return ""
	}
	return v.Why
}

// OtherMembers is the cause of a break under the same cluster ID, which etcds with default settings share.
const OtherMembers = "the cluster has none of the members that were backed up"

// Past is what is known of a timeline.
type Past struct {
	// Reach is its last restore point. Highest is the highest revision that it is known to have had, which
	// can lie beyond a gap in the change log.
	Reach, Highest object.Revision
	Term           uint64
	Facts          []Fact
}

// Present is what a cluster or a snapshot shows. A zero field is no evidence.
type Present struct {
	// Revision and Term must not be those of a member that lags.
	Revision object.Revision
	Term     uint64
	// Unwritten is a revision that was reached without a write that could explain it.
	Unwritten object.Revision
	// Strangers reports that none of the members of the last snapshot is left.
	Strangers bool
	// Facts answer those of the past, as far as that is still possible.
	Facts []Fact
}

// Compare is the rule. Any contradiction means Different. Same needs agreement at the last restore point
// itself, since a disk that was rolled back still agrees with everything older.
func Compare(past Past, now Present) Verdict {
	highest := max(past.Reach, past.Highest)
	switch {
	case now.Revision != 0 && now.Revision < highest:
		return different("the revision went backwards from %d to %d", highest, now.Revision)
	case now.Term != 0 && now.Term < past.Term:
		return different("the raft term went backwards from %d to %d", past.Term, now.Term)
	case past.Reach != 0 && now.Unwritten > past.Reach:
		return different("no writes lead from revision %d to %d: the revision was bumped, or records were lost",
			past.Reach, now.Unwritten)
	}
	seen := make(map[FactSubject]uint64, len(now.Facts))
	for _, f := range now.Facts {
		seen[f.FactSubject] = f.Value
	}
	related, confirmed := false, past.Reach <= 1 // every cluster is empty at revision 1
	for _, f := range past.Facts {
		value, ok := seen[f.FactSubject]
		switch {
		case ok && value != f.Value:
			return f.contradiction(value)
		case ok && f.Kind != FactKeys: // many histories have the same number of keys
			related = true
			confirmed = confirmed || f.Revision == past.Reach && f.Kind != FactSampled
		}
	}
	switch {
	case confirmed:
		return Verdict{Answer: Same}
	case now.Strangers && !related:
		return different(OtherMembers)
	}
	return Verdict{Why: fmt.Sprintf("revision %d can no longer be compared with its backup", past.Reach)}
}

func different(format string, args ...any) Verdict {
	return Verdict{Different, fmt.Sprintf(format, args...)}
}

func (f Fact) contradiction(value uint64) Verdict {
	switch {
	case f.Kind == FactKeys:
		return different("the number of keys at revision %d changed from %d to %d", f.Revision, f.Value, value)
	case f.Kind == FactHash, f.Kind == FactSpan:
		return different("the history up to revision %d is not the one that was backed up", f.Revision)
	case value == missingRecord:
		return different("revision %d was backed up, and is gone without a compaction", f.Revision)
	}
	return different("revision %d holds other events than were backed up", f.Revision)
}
