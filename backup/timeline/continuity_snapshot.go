package timeline

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// How many records a snapshot leaves behind for the next one. The oldest live longest, and tell clusters
// apart. The newest are those that a rollback loses.
const (
	oldestSampled = 256
	newestSampled = 512
)

// A SnapshotReading is what a snapshot shows: its answers to a past, and facts for its successors.
type SnapshotReading struct {
	Present
	Oldest, Newest []Fact
	// End is the FactRecord or FactEmpty fact of the snapshot's revision; zero if it has neither.
	End Fact
}

// ReadSnapshot asks a snapshot for the facts of a past. An outline must have kept the revisions of FactEvents
// facts.
func ReadSnapshot(ctx context.Context, f dbfile.History, past Past) (SnapshotReading, error) {
	rev, compact, err := f.Revisions()
	if err != nil {
		return SnapshotReading{}, err
	}
	s := snapshotFile{file: f, compact: compact, sums: map[object.Revision]uint64{}}
	s.Revision = rev
	for _, fact := range past.Facts {
		s.sums[fact.Revision] = missingRecord
		for rev := fact.Since; fact.Kind == FactSpan && rev < fact.Revision; rev++ {
			s.sums[rev] = missingRecord
		}
	}
	if err := s.scan(ctx); err != nil {
		return SnapshotReading{}, err
	}
	// Counting reads every record, so it is done for one revision only.
	counted, _ := past.Newest(rev, FactKeys)
	for _, fact := range past.Facts {
		if fact.Revision > rev || fact.Kind == FactKeys && fact != counted {
			continue
		}
		answer, ok, err := s.answer(ctx, fact)
		if err != nil {
			return SnapshotReading{}, fmt.Errorf("read revision %d of the snapshot: %w", fact.Revision, err)
		}
		if ok {
			s.Facts = append(s.Facts, answer)
		}
	}
	return s.SnapshotReading, nil
}

type snapshotFile struct {
	SnapshotReading
	file    dbfile.History
	compact object.Revision
	sums    map[object.Revision]uint64 // of the revisions that the past asks for
}

// scan reads the first record of every revision.
func (s *snapshotFile) scan(ctx context.Context) error {
	if s.Revision == s.compact {
		s.End = FactEmpty.Of(s.Revision, 0)
	}
	next := max(s.compact, 1) + 1 // above its compaction, a database has every revision
	err := dbfile.FirstRecords(ctx, s.file, func(rev object.Revision, sum uint32, keyless bool) bool {
		if keyless || rev > next {
			s.Unwritten = rev
		}
		next = max(next, rev+1)
		if !keyless {
			s.addRecord(rev, uint64(sum))
		}
		return true
	})
	s.Newest = s.Newest[max(0, len(s.Newest)-newestSampled):]
	return err
}

func (s *snapshotFile) addRecord(rev object.Revision, sum uint64) {
	if _, asked := s.sums[rev]; asked {
		s.sums[rev] = sum
	}
	if rev == s.Revision {
		s.End = FactRecord.Of(rev, sum)
	}
	if len(s.Oldest) < oldestSampled {
		s.Oldest = append(s.Oldest, FactSampled.Of(rev, sum))
		return
	}
	if len(s.Newest) == 2*newestSampled {
		s.Newest = slices.Delete(s.Newest, 0, newestSampled)
	}
	s.Newest = append(s.Newest, FactSampled.Of(rev, sum))
}

// answer returns the snapshot's own version of a fact; false if a compaction has made that impossible.
func (s *snapshotFile) answer(ctx context.Context, asked Fact) (Fact, bool, error) {
	rev, sum := asked.Revision, s.sums[asked.Revision]
	switch asked.Kind {
	case FactSampled, FactRecord:
		if sum == missingRecord {
			return Fact{asked.FactSubject, missingRecord}, rev > s.compact, nil
		}
		return asked.Kind.Of(rev, sum), true, nil
	case FactSpan:
		span, ok := SpanFact(asked.Since, rev, s.record)
		return span, ok, nil
	case FactEvents:
		// A compaction can leave a part of a revision, so then only agreement is evidence.
		if sum != missingRecord || rev > s.compact {
			events, err := s.events(ctx, rev)
			return events, rev > s.compact || events == asked, err
		}
	case FactKeys:
		if rev >= s.compact {
			keys, err := dbfile.KeysAt(ctx, s.file, rev)
			return FactKeys.Of(rev, uint64(keys)), true, err
		}
	case FactHash:
		if asked.Since >= s.compact {
			hash, err := s.file.HashKV(ctx, rev, asked.Since)
			return HashFact(rev, asked.Since, hash), true, err
		}
	case FactEmpty:
		return asked, rev == s.compact && sum == missingRecord, nil
	}
	return Fact{}, false, nil
}

// record returns the FactRecord fact of a revision that the past asks for; zero if the snapshot lacks it.
func (s *snapshotFile) record(rev object.Revision) Fact {
	if s.sums[rev] == missingRecord {
		return Fact{}
	}
	return FactRecord.Of(rev, s.sums[rev])
}

// events hashes the records of a revision as a recorder does (docs/develop/format.md).
func (s *snapshotFile) events(ctx context.Context, rev object.Revision) (Fact, error) {
	var records [][]byte // the last change first, as the revision is probably near the end of the file
	err := s.file.Records(ctx, rev, rev, true, func(r revision.Record) (bool, error) {
		records = append(records, changelog.AppendEvent(nil, r))
		return true, nil
	})
	h := sha256.New()
	for _, r := range slices.Backward(records) {
		_, _ = h.Write(r) // a hash's Write does not fail
	}
	return EventsFact(rev, object.SHA256(h.Sum(nil))), err
}
