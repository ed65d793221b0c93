package continuity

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

	"etcd-steward/backup/changes"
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
func (m model) read(t *testing.T, past Past) (r Reading, info dbfile.Info) {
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
	err = errors.Join(err, db.Close(), dbfile.Read(path, func(f *dbfile.File) (err error) {
		if info, err = f.Info(t.Context()); err == nil {
			r, err = ReadFile(t.Context(), f, past)
		}
		return err
	}))
	if err != nil {
		t.Fatal(err)
	}
	return r, info
}

// logged returns the facts that a recorder has about the last revision.
func (m model) logged() (record, events Fact) {
	last := m.without(func(r revision.Record) bool { return r.Revision != m.rev }).records
	var all []byte
	for _, r := range last {
		all = changes.AppendEvent(all, r)
	}
	return RecordOf(last[0]), EventsOf(m.rev, sha256.Sum256(all))
}

// TestRule is the rule as a property. One history is never Different, and a rolled back one is never Same.
// Each kind of fact decides alone until its revision is compacted.
func TestRule(t *testing.T) {
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 0))
		image := model{rev: 1}.grown(rng, rng.IntN(6))
		saved := image.grown(rng, 1+rng.IntN(4))
		r, info := saved.read(t, Past{})
		record, events := saved.logged()
		if record != r.End {
			t.Fatalf("seed %d: a recorder has %+v, a snapshot %+v", seed, record, r.End)
		}
		span, _ := SpanOf(2, saved.rev, func(rev object.Revision) Fact {
			earlier, _ := model{records: saved.records, rev: rev}.logged()
			return earlier
		})
		all := slices.Concat(r.Oldest, []Fact{
			span, record, events, HashOf(saved.rev, 0, info.HashKV), Keys.Of(saved.rev, uint64(info.Keys)),
		})
		continued, rolledBack := saved.grown(rng, rng.IntN(9)), image.grown(rng, 4+rng.IntN(9))
		for truth, later := range map[Answer]model{Same: continued, Different: rolledBack} {
			later = later.compacted(object.Revision(seed) % (later.rev + 1))
			now, _ := later.read(t, Past{Facts: all})
			survives := slices.ContainsFunc(later.records,
				func(r revision.Record) bool { return r.Revision == saved.rev && r.Sub == 0 })
			decides := map[Kind]bool{
				Record: survives, Hash: later.compact == 0, Span: later.compact <= 2,
				Events: later.compact < saved.rev || later.compact == saved.rev && truth == Same,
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
	later, count := saved.grown(rng, 3), Keys.Of(10, uint64(info.Keys))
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
		"one count is enough":         {of(r.End, count, Keys.Of(9, 99)), later, Same},
		"facts beyond the file":       {of(r.End, Record.Of(14, 1)), later, Same},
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
