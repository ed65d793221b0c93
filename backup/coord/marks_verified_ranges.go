package coord

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/trust"
)

// Levels of a verified range of the change log, in addition to LevelBytes. Each includes the previous ones.
const (
	// LevelContent: all segments were decrypted, decoded and checked. There is no gap, and overlapping
	// segments agree.
	LevelContent = "content"
	// LevelRebuilt: the events were applied to a snapshot, and the result has the hash of a member.
	LevelRebuilt = "rebuilt"
	// LevelProven: in addition, the member had not compacted these revisions, so its hash covers each of
	// their changes.
	LevelProven = "proven"
)

// VerifiedRange is a check of the revisions First to Last of a timeline's change log. Like a Verification, it
// is a note, not a proof.
type VerifiedRange struct {
	First   object.Revision `json:"first"`
	Last    object.Revision `json:"last"`
	Level   string          `json:"level"`
	OK      bool            `json:"ok"`
	Problem string          `json:"problem,omitempty"` // why not OK
	At      time.Time       `json:"at"`                // by the clock of Host
	Host    string          `json:"host"`
}

// verifiedRanges is coordination/verified/changes/<timeline>/<key ID>.json of a host that signs, or
// coordination/verified/changes/<timeline>.json of one that does not. Its ranges do not overlap within a
// level and outcome.
type verifiedRanges struct {
	Timeline object.Timeline `json:"timeline"`
	Ranges   []VerifiedRange `json:"ranges"`
}

// VerifiedChangesPrefix has the verified ranges of change logs.
const (
	VerifiedChangesPrefix = VerifiedPrefix + "changes/"
	verifiedRangesMax     = 2000
	verifiedProblemMax    = 400
	verifiedHostsMax      = 16
)

// verifiedRangesKey returns the name of a host's document; host is "" if it does not sign.
func verifiedRangesKey(t object.Timeline, host string) string {
	if host != "" {
		host = "/" + host
	}
	return VerifiedChangesPrefix + t.String() + host + ".json"
}

// ParseVerifiedRangesKey returns the timeline of a document with verified ranges.
func ParseVerifiedRangesKey(key string) (object.Timeline, error) {
	name, host, _ := strings.Cut(strings.TrimSuffix(strings.TrimPrefix(key, VerifiedChangesPrefix), ".json"),
		"/")
	t, err := object.ParseTimeline(name)
	id, bad := hex.DecodeString(host)
	if err == nil && (bad != nil || host != "" && len(id) != len(trust.KeyID{}) ||
		verifiedRangesKey(t, host) != key) {
		err = fmt.Errorf("object %q: unexpected name", key)
	}
	return t, err
}

func rangeRank(level string) int {
	return slices.Index([]string{LevelBytes, LevelContent, LevelRebuilt, LevelProven}, level)
}

// LevelAtLeast reports whether a level of a range includes another one.
func LevelAtLeast(level, other string) bool { return rangeRank(level) >= rangeRank(other) }

// weight orders checks of the same revisions: a problem outweighs all proofs.
func (v VerifiedRange) weight() int {
	if v.OK {
		return rangeRank(v.Level)
	}
	return rangeRank(v.Level) + rangeRank(LevelProven) + 1
}

func (v VerifiedRange) validate() error {
	if v.First < 1 || v.Last < v.First || rangeRank(v.Level) < 0 || v.At.IsZero() ||
		v.OK == (v.Problem != "") {
		return fmt.Errorf("verified range %d to %d: level %q, ok %t, problem %q, at %v", v.First, v.Last,
			v.Level, v.OK, v.Problem, v.At)
	}
	return nil
}

// VerifiedRanges returns the strongest checks of a timeline's change log; see [StrongestRanges]. Documents
// that are damaged or that no trusted verifier has signed do not count.
func (m Marks) VerifiedRanges(ctx context.Context, t object.Timeline) ([]VerifiedRange, error) {
	all, err := m.verifiedRanges(ctx, t)
	if err != nil {
		return nil, err
	}
	return StrongestRanges(all), nil
}

// PutVerifiedRanges records checks of a timeline's change log. It drops those below `from`, the first
// revision that can still be restored.
func (m Marks) PutVerifiedRanges(ctx context.Context, t object.Timeline, from object.Revision,
	checks []VerifiedRange,
) error {
	for i := range checks {
		checks[i].At = checks[i].At.UTC()
		if len(checks[i].Problem) > verifiedProblemMax {
			checks[i].Problem = strings.ToValidUTF8(checks[i].Problem[:verifiedProblemMax], "") + "..."
		}
		if err := checks[i].validate(); err != nil {
			return err
		}
	}
	if readsPast(m.docs) {
		return nil
	}
	key := verifiedRangesKey(t, "")
	if m.docs.Trust != nil {
		signer, err := m.docs.Trust.Signer()
		if err != nil {
			return fmt.Errorf("sign the verification of a change log: %w", err)
		}
		id := signer.Key().ID()
		key = verifiedRangesKey(t, hex.EncodeToString(id[:]))
	}
	return m.docs.Update(ctx, key, func() ([]byte, string, error) {
		old, etag, err := m.rangesIn(ctx, t, key)
		if err != nil {
			return nil, "", err
		}
		var merged []VerifiedRange
		for _, v := range mergeRanges(old, checks) {
			merged = append(merged, v.without(0, from-1)...)
		}
		doc, err := m.docs.Seal(key, "verified-ranges", verificationFormat,
			verifiedRanges{Timeline: t, Ranges: merged})
		return doc, etag, err
	})
}

// TakeVerifiedRanges copies the passed checks of a timeline's change log from a repository with the same
// objects, except where this one has a check of at least the same level: that shows when this store was last
// read. This host signs them.
func (m Marks) TakeVerifiedRanges(ctx context.Context, from Marks, t object.Timeline) (wrote bool,
	err error,
) {
	theirs, err := from.verifiedRanges(ctx, t)
	if err != nil {
		return false, err
	}
	ours, err := m.verifiedRanges(ctx, t)
	if err != nil {
		return false, err
	}
	var add []VerifiedRange
	for _, v := range slices.DeleteFunc(theirs, func(v VerifiedRange) bool { return !v.OK }) {
		parts := []VerifiedRange{v}
		for _, o := range ours {
			if o.OK && rangeRank(o.Level) < rangeRank(v.Level) {
				continue
			}
			var next []VerifiedRange
			for _, p := range parts {
				next = append(next, p.without(o.First, o.Last)...)
			}
			parts = next
		}
		add = append(add, parts...)
	}
	if len(add) == 0 {
		return false, nil
	}
	return true, m.PutVerifiedRanges(ctx, t, 0, add)
}

// verifiedRanges returns the merged checks of all hosts whose verifications count.
func (m Marks) verifiedRanges(ctx context.Context, t object.Timeline) ([]VerifiedRange, error) {
	hosts, err := object.ListNamed(ctx, m.docs, VerifiedChangesPrefix+t.String(), ParseVerifiedRangesKey)
	if err != nil {
		return nil, err
	}
	hosts = slices.DeleteFunc(hosts, func(h object.Named[object.Timeline]) bool { return h.ID != t })
	slices.SortFunc(hosts, func(a, b object.Named[object.Timeline]) int {
		return b.Modified.Compare(a.Modified)
	})
	var all []VerifiedRange
	found := 0
	for _, host := range hosts[:min(len(hosts), verifiedHostsMax)] {
		ranges, _, err := m.rangesIn(ctx, t, host.Key)
		if err != nil {
			return nil, err
		}
		if len(ranges) > 0 {
			all = append(all, ranges...)
			found++
		}
	}
	if found < 2 {
		return all, nil
	}
	slices.SortStableFunc(all, func(a, b VerifiedRange) int { return a.At.Compare(b.At) })
	all = all[max(0, len(all)-verifiedRangesMax):]
	var merged []VerifiedRange
	for len(all) > 0 {
		n := slices.IndexFunc(all, func(v VerifiedRange) bool { return !v.At.Equal(all[0].At) })
		if n < 0 {
			n = len(all)
		}
		merged, all = mergeRanges(merged, all[:n]), all[n:]
	}
	return merged, nil
}

// rangesIn reads one document of ranges and its version. One that does not count has no ranges.
func (m Marks) rangesIn(ctx context.Context, t object.Timeline, key string) (_ []VerifiedRange, etag string,
	err error,
) {
	doc, info, err := m.docs.ReadVersion(ctx, key)
	if err != nil || doc == nil {
		return nil, "", err
	}
	if _, ok := m.docs.BelievedBy(ctx, trust.Verifier, key, doc, info.Modified); !ok {
		return nil, info.ETag, nil
	}
	var mark verifiedRanges
	err = object.Unseal("verified-ranges", verificationFormat, doc, &mark)
	if errors.Is(err, object.ErrDamaged) || err == nil && mark.Timeline != t {
		return nil, info.ETag, nil
	}
	if err != nil {
		return nil, "", fmt.Errorf("read %s: %w", key, err)
	}
	bad := len(mark.Ranges) > verifiedRangesMax ||
		slices.ContainsFunc(mark.Ranges, func(v VerifiedRange) bool { return v.validate() != nil })
	if bad {
		return nil, info.ETag, nil
	}
	return mark.Ranges, info.ETag, nil
}

// mergeRanges adds new checks. A successful one replaces the problems of its level and below, a failed one
// the proofs of its level and above, and each replaces older ones of its own kind. It keeps at most
// verifiedRangesMax ranges.
func mergeRanges(old, checks []VerifiedRange) []VerifiedRange {
	all := slices.Clone(old)
	for _, c := range checks {
		var next []VerifiedRange
		for _, o := range all {
			if o.ended(c) {
				next = append(next, o.without(c.First, c.Last)...)
			} else {
				next = append(next, o)
			}
		}
		all = append(next, c)
	}
	slices.SortFunc(all, func(a, b VerifiedRange) int {
		return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Last, b.Last),
			cmp.Compare(rangeRank(a.Level), rangeRank(b.Level)))
	})
	all = joinedRanges(all)
	return all[max(0, len(all)-verifiedRangesMax):]
}

// ended reports whether a later check replaces an earlier one, where both overlap.
func (v VerifiedRange) ended(by VerifiedRange) bool {
	was, is := rangeRank(v.Level), rangeRank(by.Level)
	switch {
	case v.OK == by.OK:
		return was == is
	case by.OK:
		return was <= is
	}
	return was >= is
}

// without returns the parts of a range outside of another.
func (v VerifiedRange) without(first, last object.Revision) []VerifiedRange {
	if v.Last < first || v.First > last {
		return []VerifiedRange{v}
	}
	var out []VerifiedRange
	if v.First < first {
		left := v
		left.Last = first - 1
		out = append(out, left)
	}
	if v.Last > last {
		v.First = last + 1
		out = append(out, v)
	}
	return out
}

// joinedRanges combines adjacent ranges with the same result and time.
func joinedRanges(sorted []VerifiedRange) []VerifiedRange {
	var out []VerifiedRange
	open := map[VerifiedRange]int{} // by result: the last index in out
	for _, v := range sorted {
		said := v
		said.First, said.Last = 0, 0
		if i, ok := open[said]; ok && out[i].Last+1 == v.First {
			out[i].Last = v.Last
			continue
		}
		open[said] = len(out)
		out = append(out, v)
	}
	return out
}

// StrongestRanges returns ranges in order that do not overlap. Each revision has its problem, if there is
// one, and otherwise its strongest proof.
func StrongestRanges(all []VerifiedRange) []VerifiedRange {
	var cuts []object.Revision
	for _, v := range all {
		cuts = append(cuts, v.First, v.Last+1)
	}
	slices.Sort(cuts)
	cuts = slices.Compact(cuts)
	var out []VerifiedRange
	for i := 1; i < len(cuts); i++ {
		var best VerifiedRange
		for _, v := range all {
			if v.First > cuts[i-1] || v.Last < cuts[i]-1 {
				continue
			}
			if best.Level == "" || v.weight() > best.weight() {
				best = v
			}
		}
		if best.Level != "" {
			best.First, best.Last = cuts[i-1], cuts[i]-1
			out = append(out, best)
		}
	}
	return joinedRanges(out)
}
