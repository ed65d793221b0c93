package timeline

import (
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
)

func TestCompare(t *testing.T) {
	known := Past{Reach: 10, Highest: 12, Term: 3, Facts: []Fact{
		FactRecord.Of(10, 7), FactSampled.Of(10, 7), FactKeys.Of(10, 5),
		HashFact(8, 2, 9), FactRecord.Of(12, 1),
	}}
	with := func(facts ...Fact) Present { return Present{Revision: 12, Term: 3, Unwritten: 10, Facts: facts} }
	for name, c := range map[string]struct {
		past Past
		now  Present
		want Answer
		why  string
	}{
		"no evidence":        {known, Present{}, CannotTell, "revision 10 can no longer"},
		"the end agrees":     {known, with(FactRecord.Of(10, 7), HashFact(8, 2, 9)), Same, ""},
		"only older agrees":  {known, with(HashFact(8, 2, 9)), CannotTell, ""},
		"only beyond a gap":  {known, with(FactRecord.Of(12, 1)), CannotTell, ""},
		"only weak facts":    {known, with(FactSampled.Of(10, 7+256), FactKeys.Of(10, 5)), CannotTell, ""},
		"another compaction": {known, with(HashFact(8, 3, 1)), CannotTell, ""},
		"a later count":      {known, with(FactRecord.Of(10, 7), FactKeys.Of(11, 1)), Same, ""},
		"another count":      {known, with(FactRecord.Of(10, 7), FactKeys.Of(10, 1)), Different, "from 5 to 1"},
		"another record":     {known, with(FactRecord.Of(10, 7+256)), Different, "other events"},
		"a lost record":      {known, with(Fact{FactRecord.Of(10, 0).FactSubject, missingRecord}), Different, "is gone"},
		"another hash":       {known, with(HashFact(8, 2, 1)), Different, "up to revision 8"},
		"a lower revision":   {known, Present{Revision: 1}, Different, "from 12 to 1"},
		"below the reach":    {Past{Reach: 10}, Present{Revision: 9}, Different, "from 10 to 9"},
		"a lower term":       {known, Present{Term: 1}, Different, "raft term"},
		"a bump":             {Past{Reach: 1}, Present{Unwritten: 2}, Different, "bumped"},
		"no past":            {Past{}, Present{Unwritten: 11}, Same, ""},
		"an empty past":      {Past{Reach: 1}, Present{}, Same, ""},
		"one write":          {Past{Reach: 2}, Present{}, CannotTell, ""},
		"the same revision":  {known, Present{Revision: 12, Term: 4}, CannotTell, ""},
		"a bump after a gap": {known, Present{Unwritten: 11}, Different, "from revision 10 to 11"},
		"another span": {
			Past{Reach: 10, Facts: []Fact{spanFact(2, 10, 1)}},
			Present{Facts: []Fact{spanFact(2, 10, 2)}},
			Different, "up to revision 10",
		},
		"strangers that agree": {known, Present{Strangers: true, Facts: []Fact{FactRecord.Of(10, 7)}}, Same, ""},
		"strangers":            {known, Present{Strangers: true, Facts: []Fact{FactKeys.Of(10, 5)}}, Different, "members"},
		"replaced members":     {known, Present{Strangers: true, Facts: []Fact{HashFact(8, 2, 9)}}, CannotTell, ""},
	} {
		v := Compare(c.past, c.now)
		if v.Answer != c.want || !strings.Contains(v.Why, c.why) || (v.Contradiction() != "") != (c.want == Different) {
			t.Errorf("%s: got %+v, want answer %d with %q", name, v, c.want, c.why)
		}
	}
}

func TestPastNewest(t *testing.T) {
	past := Past{Facts: []Fact{
		FactKeys.Of(3, 0), FactKeys.Of(5, 1), FactKeys.Of(5, 2), FactKeys.Of(4, 0),
		FactRecord.Of(6, 0), FactKeys.Of(7, 0),
	}}
	for limit, want := range map[object.Revision]Fact{2: {}, 5: FactKeys.Of(5, 1), 6: FactKeys.Of(5, 1)} {
		if got, ok := past.Newest(limit, FactKeys); got != want || ok != (want != Fact{}) {
			t.Errorf("up to %d: got %+v, %t", limit, got, ok)
		}
	}
}

func TestSegmentFacts(t *testing.T) {
	now, last := time.UnixMilli(1e12), FactRecord.Of(42, 0xbeef)
	for keys, want := range map[int64][]Fact{
		-1: {last}, 0: {last, FactKeys.Of(42, 0)},
		1<<24 - 2: {last, FactKeys.Of(42, 1<<24-2)}, 1 << 24: {last},
	} {
		id := NewSegmentID(now, last, last, keys)
		got := SegmentFacts(object.Segment{ID: id, First: 42, Last: 42})
		if !slices.Equal(got, want) || !id.Time().Equal(now) {
			t.Errorf("%d keys: %s has %+v", keys, id, got)
		}
	}
	// This one is computed without the package, as in docs/develop/format.md.
	const stored = "00X3AAA40028TBXVR00FM15HFK"
	span := Fact{FactSubject{FactSpan, 42, 11}, 0x1234}
	got := SegmentFacts(object.Segment{ID: stored, Last: 42})
	if !slices.Equal(got, []Fact{last, span, FactKeys.Of(42, 1000)}) ||
		NewSegmentID(now, span, last, 1000) != stored {
		t.Errorf("a stored name has %+v", got)
	}
	for _, s := range []object.Segment{{ID: stored, Last: 43}, {ID: "01ARZ3NDEKTSV4RRFFQ69G5FAV", Last: 42}, {}} {
		if got := SegmentFacts(s); got != nil {
			t.Errorf("%+v has %+v", s, got)
		}
	}
}

func TestSpanFact(t *testing.T) {
	from10 := func(rev object.Revision) Fact { return FactRecord.Of(max(rev, 10), 0x8001) }
	for last, want := range map[object.Revision]Fact{40: {}, 41: {FactSubject{FactSpan, 41, 10}, 32}} {
		if got, ok := SpanFact(2, last, from10); got != want || ok != (want != Fact{}) {
			t.Errorf("up to %d: got %+v, %t", last, got, ok)
		}
	}
}

// TestSegmentSpan: a span needs two revisions. A fold has the ID of its last member, but not its range.
func TestSegmentSpan(t *testing.T) {
	last, span := FactRecord.Of(42, 7), Fact{FactSubject{FactSpan, 42, 41}, 9}
	id := NewSegmentID(time.UnixMilli(1e12), span, last, -1)
	for name, c := range map[string]struct {
		segment object.Segment
		want    []Fact
	}{
		"one revision":  {object.Segment{ID: id, First: 42, Last: 42}, []Fact{last}},
		"two revisions": {object.Segment{ID: id, First: 41, Last: 42}, []Fact{last, span}},
		"a fold":        {object.Segment{ID: id, First: 2, Last: 42, Fold: &object.Fold{}}, []Fact{last}},
	} {
		got := SegmentFacts(c.segment)
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

// TestStoredFacts: facts are compared with those that other releases have stored, so their values are fixed.
func TestStoredFacts(t *testing.T) {
	for name, c := range map[string]struct{ got, want Fact }{
		"a sample has 8 bits":  {FactSampled.Of(5, 0x123456), Fact{FactSubject{FactSampled, 5, 0}, 0x56}},
		"a record has 16 bits": {FactRecord.Of(5, 0x123456), Fact{FactSubject{FactRecord, 5, 0}, 0x3456}},
		"a count is whole":     {FactKeys.Of(5, 0x123456), Fact{FactSubject{FactKeys, 5, 0}, 0x123456}},
		"events have the first 64 bits": {
			EventsFact(5, object.SHA256{1, 2, 3, 4, 5, 6, 7, 8, 9}),
			Fact{FactSubject{FactEvents, 5, 0}, 0x0102030405060708},
		},
		"a hash names its compaction": {HashFact(5, 3, 99), Fact{FactSubject{FactHash, 5, 3}, 99}},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, c.got, c.want)
		}
	}
}
