package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/coreos/go-semver/semver"

	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// oldestMaintained is the oldest minor version that still gets fixes.
var oldestMaintained = semver.Version{Major: 3, Minor: 5}

// versions judges which versions members run.
func (j *judge) versions() {
	byVersion := map[semver.Version][]*probe.Answer{}
	for _, a := range j.ours() {
		v, err := semver.NewVersion(a.Version)
		if err != nil {
			continue // a build of its own
		}
		plain := semver.Version{Major: v.Major, Minor: v.Minor, Patch: v.Patch}
		byVersion[plain] = append(byVersion[plain], a)
		if a.Downgrade != "" {
			j.add(Info, "downgrade", a.MemberID, draft{
				Text:     "the cluster is being downgraded",
				Evidence: "to " + a.Downgrade,
				Next:     hint.F("if that is not intended: {etcdctl downgrade cancel}"),
			})
		}
	}
	all := slices.SortedFunc(maps.Keys(byVersion), func(a, b semver.Version) int { return a.Compare(b) })
	if len(all) == 0 {
		return
	}
	f := fleet{j, all, byVersion}
	f.judgeSkew()
	f.judgeBugs()
}

// fleet is the members by version.
type fleet struct {
	*judge
	versions []semver.Version // sorted
	by       map[semver.Version][]*probe.Answer
}

// judgeSkew judges whether the versions differ, and whether they are old.
func (j fleet) judgeSkew() {
	all := j.versions
	oldest, newest := all[0], all[len(all)-1]
	if len(all) > 1 {
		var who []string
		for _, v := range all {
			who = append(who, fmt.Sprintf("%s: %s", v, j.names(j.by[v])))
		}
		f := draft{
			Text: "members run different patch versions", Evidence: strings.Join(who, "; "),
			Next: hint.Plain("finish the upgrade: one member at a time, the leader last"),
		}
		severity := Info
		switch {
		case newest.Major != oldest.Major || newest.Minor-oldest.Minor > 1:
			severity, f.Text = Critical, "members run versions that do not work together"
			f.Next = hint.Plain("bring all members to one minor version, or to two consecutive ones")
		case newest.Minor != oldest.Minor:
			severity, f.Text = Warning,
				"members run different minor versions: "+
					"the cluster is mid-upgrade, and behaves like the oldest"
		}
		j.add(severity, "version-skew", 0, f)
	}
	if oldest.LessThan(oldestMaintained) {
		j.add(Warning, "version-old", 0, draft{
			Text:     "this version is no longer maintained",
			Evidence: fmt.Sprintf("%s: %s", oldest, j.names(j.by[oldest])),
			Next:     hint.Plain("upgrade to 3.5 by hand, one member at a time (docs/operate/members.md, older versions)"),
		})
	}
}

// judgeBugs judges versions by their known bugs.
func (j fleet) judgeBugs() {
	for _, b := range bugs {
		var who, fixes []string
		for _, v := range j.versions {
			if fixed, hit := b.hits(v); hit {
				who = append(who, fmt.Sprintf("%s (%s)", j.names(j.by[v]), v))
				fixes = append(fixes, fixed.String())
			}
		}
		if len(who) > 0 {
			j.add(b.severity, "version-bug", 0, draft{
				Text: "this version has a known bug: " + b.text, Evidence: strings.Join(who, ", ") + "; " +
					b.source,
				Next: hint.F("upgrade to %s or newer", strings.Join(slices.Compact(fixes), " or ")),
			})
		}
	}
}

func (j *judge) v2Keys() {
	having := slices.DeleteFunc(j.ours(), func(a *probe.Answer) bool { return !a.MayHaveV2Keys() })
	if len(having) == 0 {
		return
	}
	f := draft{
		Text:     "the cluster has keys of the v2 API, which backups do not contain",
		Evidence: "served by " + j.names(having),
		Next:     hint.Plain("move them to the v3 API (docs/operate/members.md)"),
	}
	if !having[0].V2Keys {
		f.Evidence, f.Confidence = f.Evidence+", behind a password", Likely
	}
	j.add(Warning, "v2-keys", 0, f)
}

// unrecordedUsers warns that etcd 3.4 has no request that tells when users or roles have changed.
func (j *judge) unrecordedUsers() {
	old := slices.DeleteFunc(j.ours(), func(a *probe.Answer) bool {
		hasNoUsers := a.Metrics != nil && a.Metrics.AuthRevision == 1
		return !strings.HasPrefix(a.Version, "3.4.") || hasNoUsers
	})
	if len(old) > 0 && j.Backup != nil && j.Backup.Configured {
		j.add(Info, "users-unrecorded", 0, draft{
			Text:     "a change of users, roles or passwords is not backed up before the next snapshot",
			Evidence: "etcd 3.4 does not report such changes: " + j.names(old),
			Next:     hint.F("after each such change: {steward backup create}"),
		})
	}
}

// bug is a known bug of released servers.
type bug struct {
	severity Severity
	text     string // what it does
	source   string // where etcd says so
	// fixed is the first good patch by minor version. Other minor versions never had the bug.
	fixed map[int64]int64
}

// bugs are those that matter for changes, restores and upgrades (etcd's changelogs and issues).
var bugs = []bug{
	{
		severity: Critical, text: "a crash under load can leave members with different data",
		source: "etcd issue 13766", fixed: map[int64]int64{5: 3},
	},
	{
		severity: Warning, text: "defragmenting a member that receives a snapshot can corrupt its database",
		source: "etcd pull 20650, 20653", fixed: map[int64]int64{5: 23, 6: 5},
	},
	{
		severity: Warning, text: "a watch can go back in time, or repeat events",
		source: "etcd issues 15695, 15515, 15274", fixed: map[int64]int64{5: 8},
	},
	{
		severity: Warning, text: "a watch can lose events after a compaction",
		source: "etcd issues 17612, 17566", fixed: map[int64]int64{5: 13},
	},
	{
		severity: Warning, text: "a watch that begins at the compacted revision can lose a deletion",
		source: "etcd issue 19249", fixed: map[int64]int64{5: 18},
	},
	{
		severity: Warning, text: "a watch on a future revision returns old events",
		source: "etcd issues 20290, 20286", fixed: map[int64]int64{5: 22, 6: 2},
	},
	{
		severity: Warning, text: "a watch can show keys that its user has no permission to read",
		source: "GHSA-xg4h-6gfc-h4m8", fixed: map[int64]int64{5: 33, 6: 14, 7: 1},
	},
	{
		severity: Info, text: "updating a learner's peer URL makes it a voter", source: "etcd issue 21694",
		fixed: map[int64]int64{5: 31, 6: 12},
	},
	{
		severity: Info, text: "with authentication, a follower fails to promote a learner",
		source: "CHANGELOG-3.5.28, 3.6.6", fixed: map[int64]int64{5: 28, 6: 6},
	},
	{
		severity: Info, text: "members removed by --force-new-cluster can come back",
		source: "etcd pulls 20071, 20896", fixed: map[int64]int64{5: 22, 6: 6},
	},
	{
		severity: Info,
		text:     "an upgrade to 3.6 can make a promoted member a learner again: first upgrade to 3.5.26",
		source:   "etcd issue 19557", fixed: map[int64]int64{5: 24},
	},
	{
		severity: Info,
		text:     "an upgrade to 3.6 can bring back removed members: first upgrade to 3.5.26",
		source:   "etcd issue 20967", fixed: map[int64]int64{5: 26},
	},
}

// hits reports whether version v has the bug, and which release of its minor version fixes it.
func (b bug) hits(v semver.Version) (fixedIn semver.Version, hit bool) {
	patch, ok := b.fixed[v.Minor]
	if v.Major != 3 || !ok || v.Patch >= patch {
		return semver.Version{}, false
	}
	return semver.Version{Major: 3, Minor: v.Minor, Patch: patch}, true
}
