package retention

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// marked is aged, with a mark after a slash: imported, held, released, or the name of the recipients.
func marked(text string) (items []Item) {
	for word := range strings.FieldsSeq(text) {
		age, mark, _ := strings.Cut(word, "/")
		it := aged(age)[0]
		switch mark {
		case "imported":
			it.Imported = true
		case "held":
			it.Timeline.Cluster++
			it.HeldUntil = now.Add(time.Second)
		case "released":
			it.Timeline.Cluster++
			it.HeldUntil = now
		default:
			it.Recipients = mark
		}
		items = append(items, it)
	}
	return items
}

func TestExceptions(t *testing.T) {
	const (
		none, two, first = "-no rule keeps it", "+one of the two newest good backups", "+last 1 of 1"
		readable, held   = "+newest for its recipients", "; before a break in history"
		damaged, future  = "+damaged, but newer than the oldest backup kept", "+dated in the future: a clock is wrong"
		imported, within = first + " (imported)", "+within 10h0m0s"
		inHeld           = within + held
	)
	one, recent := Policy{Last: 1}, Policy{Within: 10 * time.Hour}
	for _, c := range []struct {
		p       Policy
		backups string
		want    []string
	}{
		{one, "720h/imported 719h/imported 9h 8h", []string{none, "+imported in the last 30d", two, first}},
		{one, "9h 8h 7h 3h/imported 2h/imported", []string{none, two, first, imported, imported}},
		{one, "900h/imported 800h/imported 790h/imported 2h!", []string{none, two, first, damaged}},
		{one, "9h/old 8h/old 7h?/old 6h 5h/new 4h/new", []string{none, readable, readable, none, two, first}},
		{one, "9h/held 8h/held 7h/held 3h 2h", []string{none, two + held, first + held, two, first}},
		{one, "7h/released 3h 2h", []string{none, two, first}},
		{
			recent, "61h/held 60h/held 50h/held 30h?/held 20h!/held 9h -9h/held",
			[]string{none, inHeld, inHeld, inHeld, damaged + held, within, future + held},
		},
	} {
		if got := verdicts(Apply(c.p, marked(c.backups), now, nil)); !slices.Equal(got, c.want) {
			t.Errorf("%s:\n got %q\nwant %q", c.backups, got, c.want)
		}
	}
}

// An imported file can have any revision. That makes it the newest only among other imports.
func TestImportIsNotCurrent(t *testing.T) {
	for backups, want := range map[string]bool{
		"800h/imported 9h 8h": false, "800h/imported 9h/imported 8h/imported": true,
	} {
		items := marked(backups)
		items[0].Revision *= 2
		if d := Apply(Policy{Last: 1}, items, now, nil)[0]; d.Keep != want {
			t.Errorf("%s: the oldest: %v", backups, d.Why)
		}
	}
}

func TestSegmentsOfHeldTimeline(t *testing.T) {
	for _, c := range []struct {
		p       Policy
		history string
		want    []bool
	}{
		{window, "5@90h 10@70h 20@50h 6-10@80h 11-20@55h 21-22@40h 5@2hb", []bool{false, true, true}},
		{Policy{Last: 1}, "10@50h 11-20@45h 5@2hb", []bool{true}},
		{Policy{Last: 1}, "10@50h! 1-2@60h 3-4@60hb", []bool{true, false}},
		{Policy{Last: 1}, "5@90hb 6-7@80hb 10@50h", []bool{true}},
	} {
		h := parseHistory(c.history)
		for i, it := range h.items {
			if it.Timeline == lineA {
				h.items[i].HeldUntil = now.Add(time.Second)
			}
		}
		ds := Moments(c.p, Apply(c.p, h.items, now, nil), h.segs, now)
		if !slices.EqualFunc(ds, c.want, func(d SegmentDecision, keep bool) bool { return d.Keep == keep }) {
			t.Errorf("%s: got %+v, want to keep %v", c.history, ds, c.want)
		}
	}
}
