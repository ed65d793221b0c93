package retention

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
)

// The tests of this file are examples on both sides of each limit.

const day = 24 * time.Hour

func ago(d time.Duration) time.Time { return now.Add(-d) }

// aged returns good backups of these ages. A suffix changes one: ? is not verified and does not count, ! is
// damaged, v is verified.
func aged(ages string) (items []Item) {
	for age := range strings.FieldsSeq(ages) {
		d, err := time.ParseDuration(strings.TrimRight(age, "?!v"))
		if err != nil {
			panic(err)
		}
		it := item(ago(d))
		it.Counts, it.Good = !strings.Contains(age, "?"), !strings.Contains(age, "!")
		it.Verified = strings.HasSuffix(age, "v")
		items = append(items, it)
	}
	return items
}

// verdicts returns + or - and the reasons of each decision.
func verdicts(ds []Decision) (all []string) {
	for _, d := range ds {
		all = append(all, map[bool]string{true: "+", false: "-"}[d.Keep]+strings.Join(d.Why, "; "))
	}
	return all
}

func TestReasons(t *testing.T) {
	const (
		none, two, first = "-no rule keeps it", "+one of the two newest good backups", "+last 1 of 1"
		future           = "+dated in the future: a clock is wrong"
		spared, gone     = "+damaged, but newer than the oldest backup kept",
			"-damaged, and older than every backup kept"
	)
	one := Policy{Last: 1}
	for _, c := range []struct {
		p    Policy
		ages string
		want []string
	}{
		{one, "", nil},
		{one, "4h 3h 2h", []string{none, two, first}},
		{one, "1h 59m 2m 1m", []string{none, "+younger than an hour", two, first}},
		{one, "5hv 4hv 3h 2h", []string{none, "+newest verified backup", two, first}},
		{one, "2hv", []string{first}},
		{one, "6h 5h 4h? 3h? 2h", []string{none, two, none, two, first}},
		{one, "5h 4h 3h? 2h?", []string{two, first, first + " (not verified)", first + " (not verified)"}},
		{one, "5h! 4h 4h! 3h! 2h", []string{gone, two, gone, spared, first}},
		{one, "9h!", []string{spared}},
		{one, "9h! 2h", []string{gone, first}},
		{one, "5h? 4h? 3h? 2h", []string{none, none, two, first}},
		{one, "5h 4hv 3h 2hv", []string{none, none, two, first}},
		{one, "5hv 4h 3h 2h", []string{"+newest verified backup", none, two, first}},
		{Policy{Hourly: 1, Monthly: 1}, "2h", []string{"+hourly 2026-11-20 10 +0000; monthly 2026-11"}},
		{Policy{Last: 1, Daily: 1}, "0s", []string{first + "; daily 2026-11-20"}},
		{one, fmt.Sprint(-object.SkewMax, " ", -object.SkewMax-time.Second), []string{first, future}},
		{Policy{Last: 2}, "3h 2h", []string{"+last 2 of 2", "+last 1 of 2"}},
		{Policy{Within: 4 * time.Hour}, "4h1s 4h 3h 2h", append([]string{none},
			slices.Repeat([]string{"+within 4h0m0s"}, 3)...)},
		{Policy{Within: 1}, "0s", []string{"+within 1ns"}},
		{Policy{Daily: 1, Weekly: 1}, "2h", []string{"+daily 2026-11-20; weekly 2026 week 47"}},
		{Policy{Within: 1}, "4h? 3h? 2h?", []string{"+no backup has been verified yet", two, two}},
		{Policy{}, "2h!", []string{"+retention: the policy keeps nothing"}},
	} {
		items := aged(c.ages)
		for i := range items { // IDs order those of equal age
			items[i].ID = object.SnapshotID(fmt.Sprint(i))
		}
		slices.Reverse(items)
		before := slices.Clone(items)
		if got := verdicts(Apply(c.p, items, now, nil)); !slices.Equal(got, c.want) {
			t.Errorf("%s, %s:\ngot  %q\nwant %q", c.p, c.ages, got, c.want)
		}
		if !slices.Equal(items, before) {
			t.Errorf("%s: the caller's items were changed", c.ages)
		}
	}
	if ds := Apply(one, []Item{{}}, now, nil); !ds[0].Keep {
		t.Errorf("the only backup is removed, as it is damaged and has no date: %v", ds[0].Why)
	}
}

// TestCurrentStays: a backup with a wrong date can hold the most of the current timeline.
func TestCurrentStays(t *testing.T) {
	for ages, want := range map[string][]int{
		"7h 6h 5h 4h 3h 2h": {1}, "7h? 6h? 5h 4h 3h 2h": {1, 2}, "7h? 6h? 5h? 4h? 3h? 2h": {1},
	} {
		items := aged(ages)
		for i, rev := range []object.Revision{90, 90, 50, 1, 2, 3} {
			items[i].Revision = rev
		}
		var got []int
		for i, v := range verdicts(Apply(Policy{Last: 1}, items, now, nil)) {
			if v == "+newest of the current timeline" {
				got = append(got, i)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v stay for the current timeline, want %v", ages, got, want)
		}
	}
}

func TestPolicyText(t *testing.T) {
	for want, p := range map[string]Policy{
		"keep nothing":                   {AnyMoment: day},
		"last 1":                         {Last: 1},
		"within 1ns, any moment of 1ns":  {Within: 1, AnyMoment: 1},
		"daily 2, any moment of 25h":     {Daily: 2, AnyMoment: 25 * time.Hour},
		"weekly 1, any moment of 24d":    {Weekly: 1, AnyMoment: 24 * day},
		"last 1, any moment of 1h30m0s":  {Last: 1, AnyMoment: 90 * time.Minute},
		"hourly 1, monthly 3, within 1s": {Hourly: 1, Monthly: 3, Within: time.Second},
	} {
		if got := p.String(); got != want || (p.Validate() != nil) != (want == "keep nothing") {
			t.Errorf("%q, %v; want %q", got, p.Validate(), want)
		}
	}
	for _, p := range []Policy{{Last: 1, Daily: -1}, {Last: 1, Within: -1}, {Last: 1, AnyMoment: -1}} {
		if p.Validate() == nil {
			t.Errorf("%+v is valid", p)
		}
	}
}

// latecomers returns daily backups, and n that were stored now with dates just before the newest.
func latecomers(n int) []Item {
	items := every(10, day, ago(2*time.Hour))
	for i := range items {
		items[i].Stored = items[i].Time
	}
	for _, late := range every(n, time.Minute, ago(3*time.Hour)) {
		late.Stored = now
		items = append(items, late)
	}
	return items
}

func TestGuardLimits(t *testing.T) {
	one, ten := Policy{Last: 1}, Policy{Last: 10}
	locked := aged("300h 290h 280h 210h 200h")
	locked[0].RetainUntil = ago(8*day - time.Second)
	for name, c := range map[string]struct {
		p     Policy
		items []Item
		want  string
	}{
		"two overdue":       {one, aged("300h 290h 210h 200h"), ""},
		"three overdue":     {one, aged("300h 290h 280h 210h 192h"), "3 of 3 backups to remove"},
		"a second too new":  {one, aged("300h 290h 280h 210h 191h59m59s"), ""},
		"one is damaged":    {one, aged("300h! 290h 280h 210h 200h"), ""},
		"a damaged fourth":  {one, aged("310h! 300h 290h 280h 210h 200h 2h"), "3 of 4 backups to remove"},
		"one was locked":    {one, locked, ""},
		"half in future":    {one, aged("4h 3h 2h -2h -3h -4h"), ""},
		"most in future":    {one, aged("4h 3h 2h -2h -3h -4h -5h"), "4 of 7 backups are dated after"},
		"nothing to remove": {one, aged("9h! 3h 2h -2h -3h -4h"), ""},
		"two displaced":     {ten, latecomers(2), ""},
		"three displaced":   {ten, latecomers(3), "3 of 3 backups would be removed because of others"},
	} {
		ds := Apply(c.p, c.items, now, nil)
		err := Guard(c.p, ds, now, nil, false)
		if (err == nil) != (c.want == "") || !strings.HasPrefix(fmt.Sprint(err), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
		if err = Guard(c.p, ds, now, nil, true); (err != nil) != (name == "most in future") {
			t.Errorf("%s, with --allow-large: %v", name, err)
		}
	}
	ds := Apply(one, aged("4h 3h 2h"), now, nil)
	ds[1].Keep = false
	if err := Guard(one, ds, now, nil, true); !strings.Contains(fmt.Sprint(err), "fewer than two") {
		t.Errorf("one backup remains: %v", err)
	}
}

func TestDisplacedLimits(t *testing.T) {
	for name, c := range map[string]struct {
		change func(items []Item) // 0 is the newest regular backup, 9 the oldest, 10 the latecomer
		want   int
	}{
		"late":               {func([]Item) {}, 1},
		"an hour later":      {func(it []Item) { it[10].Stored = it[0].Stored.Add(time.Hour) }, 0},
		"more than an hour":  {func(it []Item) { it[10].Stored = it[0].Stored.Add(time.Hour + 1) }, 1},
		"after damage":       {func(it []Item) { it[0].Good, it[1].Time = false, ago(25*time.Hour) }, 0},
		"after the first":    {func(it []Item) { it[0].Stored = ago(100 * day) }, 0},
		"nothing is removed": {func(it []Item) { it[5].Good = false }, 0},
	} {
		items, p := latecomers(1), Policy{Last: 10}
		c.change(items)
		if got := Displaced(p, Apply(p, items, now, nil), now, nil); len(got) != c.want {
			t.Errorf("%s: %d are displaced, want %d", name, len(got), c.want)
		}
	}
}

// TestDisplacedByDefinition compares every pair of backups, for any order of dates and of storing.
func TestDisplacedByDefinition(t *testing.T) {
	rng, p := rand.New(rand.NewPCG(lab.Seed(t), 0)), Policy{Last: 3}
	for range 1000 {
		items := make([]Item, 6)
		for i := range items {
			items[i] = item(ago(time.Duration(2+rng.IntN(8)) * time.Hour))
			items[i].Stored, items[i].Good = ago(time.Duration(rng.IntN(5))*time.Hour), rng.IntN(6) > 0
		}
		regular := slices.DeleteFunc(slices.Clone(items), func(it Item) bool {
			return slices.ContainsFunc(items, func(o Item) bool {
				return o.Good && o.Time.After(it.Time) && it.Stored.Sub(o.Stored) > time.Hour
			})
		})
		ds, without := Apply(p, items, now, nil), keptItems(Apply(p, regular, now, nil))
		var want []Item
		for _, d := range ds {
			if !d.Keep && d.Item.Good && slices.Contains(without, d.Item) {
				want = append(want, d.Item)
			}
		}
		if got := Displaced(p, ds, now, nil); !slices.Equal(got, want) {
			t.Fatalf("%+v:\ngot  %+v\nwant %+v", items, got, want)
		}
	}
}

// TestSpans compares every sequence of three ranges with a set of bits.
func TestSpans(t *testing.T) {
	var ranges []span
	for last := range object.Revision(6) {
		for first := range last + 1 {
			ranges = append(ranges, span{first, last})
		}
	}
	bits := func(s span) int { return 2<<s.last - 1<<s.first }
	for n := range len(ranges) * len(ranges) * len(ranges) {
		var all spans
		set := 0
		for rest, i := n, 0; i < 3; rest, i = rest/len(ranges), i+1 {
			all.add(ranges[rest%len(ranges)])
			set |= bits(ranges[rest%len(ranges)])
		}
		for _, s := range ranges {
			if want := set&bits(s) == bits(s); all.covers(s) != want {
				t.Fatalf("%v (%b) covers %v: %t", all, set, s, !want)
			}
		}
	}
}
