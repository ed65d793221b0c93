package timeline

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"

	"etcd-steward/backup/changelog"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/revision"
)

// A model is the records of a database.
type model struct {
	records      []revision.Record
	rev, compact object.Revision
}

// grown returns the model after n transactions of one or two puts.
func (m model) grown(rng *rand.Rand, n int) model {
	m.records = slices.Clone(m.records)
	for range n {
		m.rev++
		for sub, key := range rng.Perm(6)[:1+rng.IntN(2)] {
			kv := &mvccpb.KeyValue{Key: fmt.Append(nil, key), Value: fmt.Append(nil, rng.Int())}
			value, _ := proto.Marshal(kv)
			m.records = append(m.records, revision.Record{Revision: m.rev, Sub: int64(sub), Value: value})
		}
	}
	return m
}

func (m model) without(drop func(revision.Record) bool) model {
	m.records = slices.DeleteFunc(slices.Clone(m.records), drop)
	return m
}

func (m model) compacted(at object.Revision) model {
	m.compact = at
	return m.without(func(old revision.Record) bool {
		return slices.ContainsFunc(m.records, func(r revision.Record) bool {
			a, _ := old.Key()
			b, _ := r.Key()
			return old.Revision < r.Revision && r.Revision <= at && slices.Equal(a, b)
		})
	})
}

func (m model) bumped() model {
	m.rev += 100
	m.records = append(slices.Clone(m.records), revision.Record{Revision: m.rev, Value: []byte{}})
	return m.compacted(m.rev)
}

// read writes the model as a file, and asks that for a past.
func (m model) read(t *testing.T, past Past) (r SnapshotReading, info dbfile.Info) {
	t.Helper()
	m.open(t, func(f *dbfile.File) (err error) {
		if info, err = f.Info(t.Context()); err == nil {
			r, err = ReadSnapshot(t.Context(), f, past)
		}
		return err
	})
	return r, info
}

func (m model) open(t *testing.T, use func(*dbfile.File) error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "db")
	db, err := bolt.Open(path, 0o600, &bolt.Options{NoSync: true, NoGrowSync: true})
	if err != nil {
		t.Fatal(err)
	}
	err = db.Update(func(tx *bolt.Tx) error {
		keys, _ := tx.CreateBucket([]byte("key"))
		meta, err := tx.CreateBucket([]byte("meta"))
		for _, r := range m.records {
			err = errors.Join(err, keys.Put(r.AppendKey(nil), r.Value))
		}
		return errors.Join(err, meta.Put([]byte("finishedCompactRev"), revision.Record{Revision: m.compact}.AppendKey(nil)))
	})
	err = errors.Join(err, db.Close(), dbfile.Read(path, use))
	if err != nil {
		t.Fatal(err)
	}
}

// logged returns the facts that a recorder has about the last revision.
func (m model) logged() (record, events Fact) {
	last := m.without(func(r revision.Record) bool { return r.Revision != m.rev }).records
	var all []byte
	for _, r := range last {
		all = changelog.AppendEvent(all, r)
	}
	return RecordFact(last[0]), EventsFact(m.rev, sha256.Sum256(all))
}

// TestContinuityRule is the rule as a property. One history is never Different, and a rolled back one is
// never Same. Each kind of fact decides alone until its revision is compacted.
func TestContinuityRule(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		image := model{rev: 1}.grown(rng, rng.IntN(6))
		saved := image.grown(rng, 1+rng.IntN(4))
		r, info := saved.read(t, Past{})
		record, events := saved.logged()
		if record != r.End {
			t.Fatalf("seed %d: a recorder has %+v, a snapshot %+v", seed, record, r.End)
		}
		span, _ := SpanFact(2, saved.rev, func(rev object.Revision) Fact {
			earlier, _ := model{records: saved.records, rev: rev}.logged()
			return earlier
		})
		all := slices.Concat(r.Oldest, []Fact{
			span, record, events, HashFact(saved.rev, 0, info.HashKV),
			FactKeys.Of(saved.rev, uint64(info.Keys)),
		})
		continued, rolledBack := saved.grown(rng, rng.IntN(9)), image.grown(rng, 4+rng.IntN(9))
		for truth, later := range map[Answer]model{Same: continued, Different: rolledBack} {
			later = later.compacted(object.Revision(seed) % (later.rev + 1))
			now, _ := later.read(t, Past{Facts: all})
			survives := slices.ContainsFunc(later.records,
				func(r revision.Record) bool { return r.Revision == saved.rev && r.Sub == 0 })
			decides := map[FactKind]bool{
				FactRecord: survives, FactHash: later.compact == 0, FactSpan: later.compact <= 2,
				FactEvents: later.compact < saved.rev || later.compact == saved.rev && truth == Same,
			}
			for _, f := range all {
				got := Compare(Past{Reach: saved.rev, Facts: []Fact{f}}, now.Present)
				if got.Answer != truth && (got.Answer != CannotTell || decides[f.Kind]) {
					t.Errorf("seed %d: by %+v: got %+v, want answer %d", seed, f, got, truth)
				}
			}
		}
	}
}

func TestLostRecordsAndBumps(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	saved := model{rev: 1}.grown(rng, 9)
	r, info := saved.read(t, Past{})
	_, events := saved.logged()
	of := func(facts ...Fact) Past { return Past{Reach: facts[0].Revision, Facts: facts} }
	at := func(rev object.Revision) func(revision.Record) bool {
		return func(r revision.Record) bool { return r.Revision == rev }
	}
	restored, _ := saved.bumped().read(t, Past{})
	later, count := saved.grown(rng, 3), FactKeys.Of(10, uint64(info.Keys))
	for name, c := range map[string]struct {
		past Past
		now  model
		want Answer
	}{
		"an old record is lost":       {of(r.End, r.Oldest[3]), later.without(at(5)), Different},
		"a marked revision is lost":   {Past{Facts: []Fact{events}}, later.without(at(10)), Different},
		"a compaction has removed it": {of(r.End, events), later.compacted(10).without(at(10)), CannotTell},
		"a new record is lost":        {of(r.End), later.compacted(10).without(at(11)), Different},
		"the first record is lost":    {Past{Reach: 1}, later.without(at(2)), Different},
		"the first writes":            {Past{Reach: 1}, later, Same},
		"keys are lost":               {of(r.End, count), later.compacted(10).without(func(r revision.Record) bool { return r.Revision < 10 }), Different},
		"one count is enough":         {of(r.End, count, FactKeys.Of(9, 99)), later, Same},
		"facts beyond the file":       {of(r.End, FactRecord.Of(14, 1)), later, Same},
		"bumped":                      {of(r.End), saved.bumped(), Different},
		"after a restore":             {of(restored.End), saved.bumped().grown(rng, 2), Same},
		"and a compaction":            {of(restored.End), saved.bumped().grown(rng, 2).compacted(111), CannotTell},
		"written instead of bumped":   {of(restored.End), saved.grown(rng, 100).compacted(110), CannotTell},
	} {
		now, _ := c.now.read(t, c.past)
		if got := Compare(c.past, now.Present); got.Answer != c.want {
			t.Errorf("%s: got %+v, want answer %d", name, got, c.want)
		}
	}
}

func TestSampleHasBothEnds(t *testing.T) {
	r, _ := model{rev: 1}.grown(rand.New(rand.NewPCG(1, 0)), 1300).read(t, Past{})
	got := fmt.Sprint(len(r.Oldest), r.Oldest[0].Revision, len(r.Newest), r.Newest[0].Revision)
	if got != "256 2 512 790" {
		t.Errorf("counts and first revisions: %s", got)
	}
}

// TestSnapshotAnswers: which facts about revision 10 a snapshot can still answer.
func TestSnapshotAnswers(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	saved := model{rev: 1}.grown(rng, 9)
	later := saved.grown(rng, 3)
	record, events := saved.logged()
	_, info := saved.read(t, Past{})
	_, compacted := saved.compacted(5).read(t, Past{})
	count, hash := FactKeys.Of(10, uint64(info.Keys)), HashFact(10, 5, compacted.HashKV)
	ninth, _ := model{records: saved.records, rev: 9}.logged()
	span := spanFact(9, 10, uint16(ninth.Value+record.Value))
	lacking := func(m model, rev object.Revision) model {
		return m.without(func(r revision.Record) bool { return r.Revision == rev })
	}
	for name, c := range map[string]struct {
		now   model
		asked Fact
		want  []Fact
	}{
		"a record at the end":     {saved, record, []Fact{record}},
		"a record beyond the end": {lacking(saved, 10), record, nil},
		"a lost record": {
			lacking(later.compacted(9), 10), record, []Fact{{record.FactSubject, missingRecord}},
		},
		"a compacted record": {lacking(later.compacted(10), 10), record, nil},
		"a wrong sample": {
			later, FactSampled.Of(10, record.Value+1), []Fact{FactSampled.Of(10, record.Value)},
		},
		"a span":                          {later, span, []Fact{span}},
		"a span without its first":        {lacking(later, 9), span, nil},
		"a span without its last":         {lacking(later, 10), span, nil},
		"events at the compaction":        {later.compacted(10), events, []Fact{events}},
		"other events at the compaction":  {later.compacted(10), FactEvents.Of(10, 1), nil},
		"other events after a compaction": {later.compacted(9), FactEvents.Of(10, 1), []Fact{events}},
		"a count at the compaction":       {later.compacted(10), FactKeys.Of(10, 99), []Fact{count}},
		"a count before the compaction":   {later.compacted(11), count, nil},
		"a hash of the same compaction":   {later.compacted(5), HashFact(10, 5, 1), []Fact{hash}},
		"a hash of an earlier compaction": {later.compacted(6), hash, nil},
		"no record, but no compaction":    {lacking(later, 10), FactEmpty.Of(10, 0), nil},
	} {
		got, _ := c.now.read(t, Past{Facts: []Fact{c.asked}})
		if !slices.Equal(got.Facts, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got.Facts, c.want)
		}
	}
}

// TestSkippedFacts: a fact that cannot be answered does not hide those after it.
func TestSkippedFacts(t *testing.T) {
	saved := model{rev: 1}.grown(rand.New(rand.NewPCG(1, 0)), 9)
	record, _ := saved.logged()
	got, _ := saved.read(t, Past{Facts: []Fact{FactRecord.Of(11, 1), record}})
	if !slices.Equal(got.Facts, []Fact{record}) {
		t.Errorf("got %+v, want %+v", got.Facts, record)
	}
}

// TestSnapshotEnd: what a snapshot says about its own revision, and about revisions that no write explains.
func TestSnapshotEnd(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 0))
	saved := model{rev: 1}.grown(rng, 9)
	record, _ := saved.logged()
	for name, c := range map[string]struct {
		now                 model
		revision, unwritten object.Revision
		end                 Fact
	}{
		"empty":                {model{}, 1, 0, Fact{}},
		"written":              {saved, 10, 0, record},
		"compacted at its end": {saved.compacted(10), 10, 0, record},
		"bumped":               {saved.bumped(), 110, 110, Fact{FactSubject{FactEmpty, 110, 0}, 0}},
		"a hole":               {saved.without(func(r revision.Record) bool { return r.Revision == 5 }), 10, 6, record},
	} {
		got, _ := c.now.read(t, Past{})
		if got.Revision != c.revision || got.Unwritten != c.unwritten || got.End != c.end {
			t.Errorf("%s: revision %d, unwritten %d, end %+v", name, got.Revision, got.Unwritten, got.End)
		}
	}
}

// TestSampleSizes: the newest records follow the oldest without a hole, however often they were trimmed.
func TestSampleSizes(t *testing.T) {
	all := model{rev: 1}.grown(rand.New(rand.NewPCG(1, 0)), 1281)
	for writes, newest := range map[int]int{256: 0, 257: 1, 768: 512, 1280: 512, 1281: 512} {
		last := object.Revision(writes + 1)
		r, _ := all.without(func(r revision.Record) bool { return r.Revision > last }).read(t, Past{})
		if len(r.Oldest) != 256 || len(r.Newest) != newest {
			t.Fatalf("%d writes: %d oldest and %d newest", writes, len(r.Oldest), len(r.Newest))
		}
		for i, f := range r.Newest {
			if want := last - object.Revision(newest-1-i); f.Revision != want {
				t.Fatalf("%d writes: sample %d is of revision %d, want %d", writes, i, f.Revision, want)
			}
		}
	}
}

// A failingFile cannot tell its revisions.
type failingFile struct{ dbfile.History }

func (failingFile) Revisions() (_, _ object.Revision, _ error) { return 0, 0, dbfile.ErrDamaged }

// TestSnapshotUnreadable: a file that cannot be read is an error, not a snapshot without evidence.
func TestSnapshotUnreadable(t *testing.T) {
	_, err := ReadSnapshot(t.Context(), failingFile{}, Past{})
	if !errors.Is(err, dbfile.ErrDamaged) {
		t.Errorf("without revisions: %v", err)
	}
	saved := model{rev: 1}.grown(rand.New(rand.NewPCG(1, 0)), 9)
	saved.records[0].Value = []byte{0x0a, 0x7f} // a key that is longer than its record
	saved.open(t, func(f *dbfile.File) error {
		_, err := ReadSnapshot(t.Context(), f, Past{})
		if !errors.Is(err, dbfile.ErrDamaged) {
			t.Errorf("with a damaged record: %v", err)
		}
		return nil
	})
	// The first records are intact, so only counting meets the damage.
	saved = model{rev: 1}.grown(rand.New(rand.NewPCG(1, 0)), 9)
	saved.records = append(saved.records, revision.Record{Revision: 10, Sub: 2, Value: []byte{0x0a, 0x7f}})
	saved.open(t, func(f *dbfile.File) error {
		_, err := ReadSnapshot(t.Context(), f, Past{Facts: []Fact{FactKeys.Of(10, 6)}})
		if !errors.Is(err, dbfile.ErrDamaged) {
			t.Errorf("with a damaged second record: %v", err)
		}
		return nil
	})
}
