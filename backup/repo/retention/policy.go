package retention

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
)

// Policy says what to keep: the newest Last backups; the newest of each of the last Hourly hours that have
// one, likewise days, ISO weeks and months; and all that are younger than Within. A backup stays if one rule
// keeps it. The rules consider only time, across all timelines that are not held (see Item.HeldUntil).
type Policy struct {
	Last, Hourly, Daily, Weekly, Monthly int

	Within time.Duration
	// AnyMoment is the window in which every moment can be restored, not only the backups; see Moments.
	AnyMoment time.Duration
}

// Validate returns an error for a policy that keeps nothing or has a negative number, which is a typo.
func (p Policy) Validate() error {
	if min(p.Last, p.Hourly, p.Daily, p.Weekly, p.Monthly) < 0 || min(p.Within, p.AnyMoment) < 0 {
		return errors.New("retention: negative value")
	}
	if p == (Policy{AnyMoment: p.AnyMoment}) {
		return errors.New("retention: the policy keeps nothing")
	}
	return nil
}

// String describes the policy, as plans record it.
func (p Policy) String() string {
	var words []string
	for _, r := range p.rules() {
		if r.n > 0 {
			words = append(words, fmt.Sprintf("%s %d", r.name, r.n))
		}
	}
	if p.Within > 0 {
		words = append(words, fmt.Sprintf("within %v", p.Within))
	}
	if len(words) == 0 {
		return "keep nothing"
	}
	if p.AnyMoment > 0 {
		words = append(words, "any moment of "+formatWindow(p.AnyMoment))
	}
	return strings.Join(words, ", ")
}

// Item is one backup.
type Item struct {
	ID       object.SnapshotID
	Time     time.Time // when its stream began; see object.CredibleTime
	Stored   time.Time // when the store received it; zero when that is not known
	Timeline object.Timeline
	Revision object.Revision
	// Compact is how far back its own history reaches; 0 if it was never compacted. Only Moments uses it.
	Compact object.Revision
	// Auth identifies its users and roles within its timeline; empty if they are unknown. Damaged is the last
	// revision up to its own at which the change log has failed a verification; 0 if there is none.
	Auth    string
	Damaged object.Revision
	// Good is set if it is complete and no check has found anything wrong. Only good ones count for a rule.
	Good bool
	// Verified is set if its last check opened the database and found nothing wrong.
	Verified bool
	// Counts is set if it can replace others: it is verified, or a person allows it nevertheless.
	Counts bool
	// RetainUntil is when its Object Lock ends; zero without one. The decision ignores the lock, which
	// whoever executes it respects.
	RetainUntil time.Time
	// Recipients identifies the set of keys that it is encrypted to; empty if there is none that matters.
	Recipients string
	// Imported is set for a file of unknown age. It stays for 30 days, and replaces no recorded backup.
	Imported bool
	// Unproven is set for an imported file that may continue the history. It replaces only imported files.
	Unproven bool
	// Undated is set for an imported file whose Time is no more than a guess. It stays.
	Undated bool
	// DoubtUntil is set if a later snapshot could not be shown to continue this one. Until then it stays,
	// with the change log up to DoubtThrough.
	DoubtUntil   time.Time
	DoubtThrough object.Revision
	// Recorded is when a recorder was last at work on its timeline. An idle cluster leaves no segments.
	Recorded time.Time
	// HeldUntil is set if its timeline lies before a break in history. Until then, the policy applies to that
	// timeline alone, as of its newest backup.
	HeldUntil time.Time
	// KeptUntil is when a person's request to keep it ends, or has ended. It takes no other backup's place.
	KeptUntil time.Time
}

func (it Item) isFile() bool { return it.Imported || it.Unproven }

func (it Item) isHeld(now time.Time) bool { return it.HeldUntil.After(now) }

// Decision says whether one item stays, and why.
type Decision struct {
	Item Item
	Keep bool
	Why  []string // at least one
}

type rule struct {
	name   string
	n      int
	isLong bool // its periods are days, or longer
	bucket func(t time.Time, i int) string
}

func (p Policy) rules() []rule {
	format := func(layout string) func(time.Time, int) string {
		return func(t time.Time, _ int) string { return t.Format(layout) }
	}
	return []rule{
		{"last", p.Last, false, func(_ time.Time, i int) string { return fmt.Sprint(i) }},
		// The offset distinguishes the two hours with the same name at the end of summer time.
		{"hourly", p.Hourly, false, format("2006-01-02 15 -0700")},
		{"daily", p.Daily, true, format("2006-01-02")},
		{"weekly", p.Weekly, true, func(t time.Time, _ int) string {
			y, w := t.ISOWeek()
			return fmt.Sprintf("%d week %d", y, w)
		}},
		{"monthly", p.Monthly, true, format("2006-01")},
	}
}
