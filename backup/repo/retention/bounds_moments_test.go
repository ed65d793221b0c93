package retention

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
)

// parseHistory reads words such as 10@5h, a backup of revision 10 that is five hours old, 4:10@5h for one
// with its history from revision 4, and 11-20@4h, a segment. Suffixes are those of aged; b is another
// timeline.
func parseHistory(text string) (h history) {
	for word := range strings.FieldsSeq(text) {
		what, age, _ := strings.Cut(word, "@")
		it := aged(strings.TrimSuffix(age, "b"))[0]
		if it.Timeline = lineA; strings.HasSuffix(age, "b") {
			it.Timeline.Cluster++
		}
		var from, to object.Revision
		if n, _ := fmt.Sscanf(what, "%d-%d", &from, &to); n == 2 {
			h.segment(it.Timeline, from, to, it.Time)
			continue
		} else if n, _ := fmt.Sscanf(what, "%d:%d", &from, &to); n == 1 {
			to = from
		}
		it.Compact, it.Revision = from, to
		h.items = append(h.items, it)
	}
	return h
}

var (
	skew   = object.SkewMax
	window = Policy{Last: 1, AnyMoment: 10 * time.Hour}
)

func TestSegmentReasons(t *testing.T) {
	const (
		after, young = "+after the newest backup", "+younger than an hour"
		in, before   = "+any moment of the last 10h", "-older than any moment of the last 10h"
		no, yet      = "-no moments between backups are kept", "+no backup leads to it yet"
		future       = "+dated in the future: a clock is wrong"
	)
	plain := Policy{Last: 1}
	for _, c := range []struct {
		p       Policy
		history string
		want    []string
	}{
		{plain, "5@9h 10@5h 11-11@4h 6-10@6h", []string{no, after}},
		{plain, "10@1m 1-2@1h 3-4@59m", []string{no, young}},
		{plain, fmt.Sprint("10@1m 1-2@", -skew, " 3-4@", -skew-time.Second), []string{young, future}},
		{plain, "1-2@24h 3-4@23h59m", []string{no, yet}},
		{plain, "10@50h? 1-2@60h", []string{"+no verified backup leads to it yet"}},
		{plain, "10@50h! 1-2@60h", []string{no}},
		{plain, "10@50h 20@40h? 30@30h! 1-2@60h 11-20@45h", []string{no, after}},
		{plain, "10@50h 11-20@45h 5@30hb 6-7@20hb", []string{no, after}},
		{plain, "10@50h 11-20@45h 5@30h?b 6@20h!b 7@-9hb", []string{after}},
		{plain, "10@50h 99@-9h 11-20@45h", []string{after}},
		{Policy{}, "10@5h 1-2@60h", []string{"+retention: the policy keeps nothing"}},
		{window, "1-2@24h", []string{"-no backup leads to it"}},
		{Policy{Last: 1, AnyMoment: 2 * day}, "1-2@47h", []string{yet}},
		{Policy{Last: 1, AnyMoment: 1}, "1@9h 2-3@8h 3@0s", []string{"+any moment of the last 1ns"}},
		{window, "5@30h 10@20h 20@0s 6-10@21h 11-11@19h", []string{before, in}},
		// The window ends with the newest backup that counts, or segment, and not after now.
		{window, "10@55h 20@50h 30@41h 11-20@51h", []string{in}},
		{window, "10@55h 20@50h 30@39h 11-20@51h", []string{before}},
		{window, "10@55h 20@50h 30@41h 40@1h? 50@1h! 60@-9h 11-20@51h", []string{in}},
		{window, "10@55h 20@50h 11-20@51h 21-22@39h", []string{before, in}},
		{window, "10@15h 20@10h14m59s 11-20@11h 30@-15m", []string{in}},
		// An unverified backup that may begin the window keeps the whole log; a later one does not.
		{window, "5@30h? 10@5h 1-1@40h 6-10@6h", []string{in, in}},
		{window, "10@6h? 10@5h 1-1@40h", []string{in}},
		{window, "11@6h? 10@5h 1-1@40h", []string{before}},
		{window, "5@30h? 10@20h 20@0s 6-10@21h", []string{before}},
		// A timeline that ended before the window has no part in it.
		{window, "10@30h 11-20@10h 5@0sb", []string{before}},
		{window, "10@30h 11-20@9h59m 5@0sb", []string{in}},
		{window, "10@30h 11-20@20h 20@9h59m 5@0sb", []string{in}},
		{window, "10@30h 11-20@20h 20@9h59m? 5@0sb", []string{in}},
		// The current timeline is that of the newest backup that counts.
		{plain, "10@50h 11-20@45h", []string{after}},
		{plain, "10@50h 11-20@45h 5@30hb", []string{no}},
	} {
		h := parseHistory(c.history)
		listed := slices.Clone(h.segs)
		var got []string
		for _, d := range Moments(c.p, Apply(c.p, h.items, now, nil), h.segs, now) {
			got = append(got, map[bool]string{true: "+", false: "-"}[d.Keep]+d.Why)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s, %s:\ngot  %q\nwant %q", c.p, c.history, got, c.want)
		}
		if !slices.Equal(h.segs, listed) {
			t.Errorf("%s: the caller's segments were changed", c.history)
		}
	}
}

// TestBackupsOfTheWindow: the window keeps the backup that it begins with, and exactly those that add a
// restore point. The policy keeps the last two anyway.
func TestBackupsOfTheWindow(t *testing.T) {
	for history, want := range map[string]string{
		"5@30h 10@20h 20@5h 11-20@6h":                        "10 begins",
		"10@20h 20@5h 8-9@21h 11-20@6h":                      "10 begins",
		"10@20h 21@5h 11-20@6h":                              "10 begins, 21 gap",
		"10@20h 20@5h 12-20@6h":                              "10 begins, 20 gap",
		"10@20h 11@5h 11-11@6h":                              "10 begins",
		"10@20h 15:20@6h 16:20@5h 1-2@30h":                   "10 begins, 20 gap",
		"10@20h 20@6h 25@5h 21-25@5h":                        "10 begins, 20 gap",
		"10@20h 2:20@5h 11-20@6h":                            "10 begins",
		"10@20h 20@5h 1-2@30h 80@4h":                         "10 begins, 20 gap, 80 gap",
		"10@20h 50@5h 49@4h 1-2@30h 50:91@2h30m":             "10 begins, 50 gap, 49 gap, 91 gap",
		"10@20h 50@5h 1-2@30h 11:91@1m":                      "10 begins, 98 gap",
		"10@20h 0:10@5h 1-2@30h":                             "10 begins",
		"5@30h 10@20h 10-11@6h":                              "5 begins, 10 gap",
		"5@30h 10@20h 10-11@-9h":                             "10 begins",
		"5@30h 10@20h 6-7@6h 11-12@5h":                       "5 begins, 10 gap",
		"5@5h 10@20h 1-2@30h":                                "10 gap, 5 begins",
		"5@15h 7@30h 10@20h 1-2@40h":                         "7 gap, 10 gap, 5 begins",
		fmt.Sprint("5@20h 1-2@40h 10@", 20*time.Hour+skew):   "10 begins",
		fmt.Sprint("5@20h 1-2@40h 10@", 10*time.Hour+skew):   "10 begins",
		fmt.Sprint("5@20h 1-2@40h 10@", 10*time.Hour+skew-1): "5 begins, 10 gap",
	} {
		h := parseHistory(history + " 98@2h 99@0s")
		ds := Apply(window, h.items, now, nil)
		Moments(window, ds, h.segs, now)
		var got []string
		for _, d := range ds {
			why := strings.Join(d.Why, ";")
			for _, word := range []string{"begins", "gap"} {
				if d.Keep && strings.Contains(why, word) {
					got = append(got, fmt.Sprint(int(d.Item.Revision), " ", word))
				}
			}
		}
		if strings.Join(got, ", ") != want {
			t.Errorf("%s: %q, want %s", history, got, want)
		}
	}
}

// TestOverdueIgnoresLaterSegments: a segment that did not exist 8 days ago does not move the window of then.
func TestOverdueIgnoresLaterSegments(t *testing.T) {
	h := parseHistory("10@230h 20@220h 30@215h 11-20@221h 31-32@191h59m")
	ds := Apply(window, h.items, now, nil)
	segs := Moments(window, ds, h.segs, now)
	if got := OverdueMoments(window, ds, segs, now, nil); segs[0].Keep || got != 0 {
		t.Errorf("%d are overdue, want none; the first segment: %s", got, segs[0].Why)
	}
}

// TestUnverifiedOfTheWindow: the window keeps exactly those unverified backups that add a restore point to
// it. The policy keeps the backups of the other timeline.
func TestUnverifiedOfTheWindow(t *testing.T) {
	for history, want := range map[string][]object.Revision{
		"10@20h? 20@5h? 11-20@6h":         {10, 20},
		"10@20h? 11-20@19h":               nil,
		"10@20h 20@5h? 11-20@6h":          nil,
		"10@20h 21@5h? 11-20@6h":          {21},
		"10@20h 2:20@5h? 11-20@6h":        nil,
		"10@20h 10@5h? 11-20@6h":          nil,
		"5@30h? 10@20h 11-20@6h":          nil,
		"10@20h 30@5h 30@4h? 11-20@6h":    nil,
		"10@20h 30@5h 29:30@4h? 11-20@6h": {30},
		"10@20h 30@5h? 30@4h? 11-20@6h":   {30, 30},
		"1@6h? 2:10@5h 11-20@4h":          {1},
		"0:9@6h? 2:10@5h 11-20@4h":        {9},
		"0:9@6h? 1:10@5h 11-20@4h":        nil,
	} {
		h := parseHistory(history + " 98@2hb 99@0sb")
		ds := Apply(window, h.items, now, nil)
		Moments(window, ds, h.segs, now)
		var got []object.Revision
		for _, it := range keptItems(ds) {
			if !it.Counts {
				got = append(got, it.Revision)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %v stay, want %v", history, got, want)
		}
	}
}

func TestOverdueSegments(t *testing.T) {
	p := Policy{Last: 1}
	for _, c := range []struct {
		history string
		lock    time.Duration // of the first backup
		want    int
	}{
		{"10@300h 1-2@310h 3-4@305h", 0, 2},
		{"10@192h 1-2@310h 11-12@200h 20@2h", 0, 1},
		{"10@191h 1-2@200h 3-4@191h", 0, 0},
		{"10@300h 20@250h 1-2@310h 3-4@305h", 118 * time.Hour, 1},
		{"10@300h 20@250h 1-2@310h 3-4@305h", 119 * time.Hour, 0},
		{"10@300h 1-2@310h 3-4@191h 5-6@305h", 0, 2},
		{"10@191h59m 1-2@200h", 0, 0},
	} {
		h := parseHistory(c.history)
		if c.lock > 0 {
			h.items[0].RetainUntil = h.items[0].Time.Add(c.lock)
		}
		ds := Apply(p, h.items, now, nil)
		segs := Moments(p, ds, h.segs, now)
		if got := OverdueMoments(p, ds, segs, now, nil); got != c.want {
			t.Errorf("%s, locked for %v: %d are overdue, want %d", c.history, c.lock, got, c.want)
		}
		for i := range segs {
			segs[i].Keep = true
		}
		if got := OverdueMoments(p, ds, segs, now, nil); got != 0 {
			t.Errorf("%s: %d segments that stay are overdue", c.history, got)
		}
	}
}
