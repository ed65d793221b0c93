package timeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// LiveGrace is how long a history counts as live after its last mark. A recorder writes one every minute.
const LiveGrace = 3 * time.Minute

// ErrStray is returned for an etcd that is not backed up because the cluster that it contradicts is live.
var ErrStray = errors.New("this etcd is not the cluster that is being backed up")

// Cluster is a running cluster, as one host sees it.
type Cluster struct {
	ID object.ClusterID
	// Revision must be confirmed by a quorum after the history was read, or else be 0.
	Revision object.Revision
	// Unwritten is that of Present.
	Unwritten object.Revision
	// Founded is when it began empty, if this host has read that from its member's log.
	Founded time.Time
	Members []object.ClusterMember
	// MemberIDs are those of Members, if they are known.
	MemberIDs []uint64
	Host      string
	// Answering are the members that this host reaches. Beside are other clusters that answer with a quorum.
	Answering []object.ClusterMember
	Beside    []object.ClusterID
}

// ClusterOf returns the cluster of a member.
func ClusterOf(a *probe.Answer, rev object.Revision, host string) Cluster {
	c := Cluster{ID: object.ClusterID(a.ClusterID), Revision: rev, Host: host}
	// Every revision takes an entry of the raft log, and a restore begins a new log.
	if a.Index > 0 {
		c.Unwritten = object.Revision(a.Revision) - object.Revision(a.Index)
	}
	for _, m := range a.Members {
		c.Members = append(c.Members, object.ClusterMember{Name: m.Name, PeerURLs: m.PeerURLs})
		c.MemberIDs = append(c.MemberIDs, m.ID)
	}
	return c
}

// SeenIn adds who answers in a survey.
func (c Cluster) SeenIn(v *probe.View) Cluster {
	for _, a := range v.Answering() {
		own := slices.IndexFunc(a.Members, func(m probe.Member) bool { return m.ID == a.MemberID })
		id := object.ClusterID(a.ClusterID)
		switch {
		case id != c.ID && a.Quorum:
			c.Beside = append(c.Beside, id)
		case id == c.ID && own >= 0:
			c.Answering = append(c.Answering, object.ClusterMember{PeerURLs: a.Members[own].PeerURLs})
		}
	}
	return c
}

// AskCluster returns a cluster with a revision that includes every write before the call; false without a
// quorum. It looks twice, since a member tells its revision before the linearizable read that makes it catch
// up.
func AskCluster(ctx context.Context, look func(context.Context) (*probe.View, error), host string,
) (Cluster, bool) {
	first, err := look(ctx)
	if err != nil {
		return Cluster{}, false
	}
	second, err := look(ctx)
	if err != nil {
		return Cluster{}, false
	}
	for _, a := range probe.SidesOf(second).Sides[0] {
		caughtUp := func(b *probe.Answer) bool { return b.Endpoint == a.Endpoint && b.Quorum }
		if slices.ContainsFunc(first.Answering(), caughtUp) {
			return ClusterOf(a, object.Revision(a.Revision), host).SeenIn(second), true
		}
	}
	return Cluster{}, false
}

// shared counts the stored members that are among the running ones.
func shared(running, stored []object.ClusterMember) (n int) {
	peers := map[string]bool{}
	for _, member := range running {
		for _, u := range member.PeerURLs {
			peers[hostPort(u)] = true
		}
	}
	for _, member := range stored {
		if slices.ContainsFunc(member.PeerURLs, func(u string) bool { return peers[hostPort(u)] }) {
			n++
		}
	}
	return n
}

// hostPort leaves the scheme out, which changes when TLS is enabled.
func hostPort(peerURL string) string {
	if u, err := url.Parse(peerURL); err == nil && u.Host != "" {
		return strings.ToLower(u.Host)
	}
	return peerURL
}

// IsStrangerTo reports whether the cluster and a backup both name their members, and have none in common.
func (c Cluster) IsStrangerTo(m *object.Manifest) bool {
	for i, id := range c.MemberIDs {
		if fmt.Sprintf("%016x", id) == m.Source.MemberID && c.Members[i].Name == m.Source.MemberName {
			return false // it has a new address
		}
	}
	return len(c.Members) > 0 && len(m.Source.Members) > 0 && shared(c.Members, m.Source.Members) == 0
}

// Compare returns the break that a running cluster is, if the store does not show it yet.
func (h *History) Compare(c Cluster) (Break, bool) {
	own := h.newestOf(c.ID)
	if h.main == nil || own != nil && own.standing == undecided || h.expects(c) {
		return Break{}, false
	}
	if own == nil || own.standing == dismissed || own.mark.Ended != "" {
		own = h.main
	}
	b := Break{
		Cause: cmp.Or(h.outdated[c.ID], h.Returned(own.side.Timeline), own.contradictedBy(c), h.beganAnew(c),
			Compare(Past{Highest: own.logged}, Present{Revision: c.Revision}).Contradiction()),
		Before: h.main.side,
		After:  Side{Timeline: object.Timeline{Cluster: c.ID}, Time: h.now, Revision: c.Revision},
	}
	b.nameMembers(h.main.lastMembers(), c.Members)
	return b, b.Cause != ""
}

// Mismatch returns why the default backup is not one of a running cluster, although no break shows that; ""
// if it may be.
func (h *History) Mismatch(c Cluster) string {
	own, file := h.newestOf(c.ID), h.defaultImport()
	switch {
	case file != nil && c.Revision < file.side.Revision:
		return fmt.Sprintf("the cluster is at revision %d, but the imported backup %s at %d", c.Revision,
			file.last.ID, file.side.Revision)
	case own != nil && h.Overtaken(own.side.Timeline) && !h.expects(c):
		return fmt.Sprintf("the cluster is on timeline %s, but the newest backup on %s", own.side.Timeline,
			h.main.side.Timeline)
	}
	return ""
}

// expects reports whether a restore would explain the cluster's next timeline.
func (h *History) expects(c Cluster) bool {
	next := object.Timeline{Cluster: c.ID, Cut: 1}
	if own := h.newestOf(c.ID); own != nil {
		next.Cut = own.side.Timeline.Cut + 1
	}
	return h.restoreOf(&line{side: Side{Timeline: next, Revision: c.Revision}, began: h.now}) != nil
}

// Cause returns why a cluster is not the established history, whether or not that is stored; "" if it may be.
func (h *History) Cause(c Cluster) string {
	if own := h.newestOf(c.ID); own != nil && own.standing == undecided {
		return own.cause
	}
	b, _ := h.Compare(c)
	return b.Cause
}

// IsRival reports whether the established cluster could return while this one runs.
func (h *History) IsRival(c Cluster) bool { return h.Cause(c) != "" && c.lacksMemberOf(h.main) }

// Admit is the repository's Admit, which also lets a cluster in that has taken the place of the one that was
// backed up: it has one of its members, or this host has recorded it. Any other is a mistake in an address.
func (h *History) Admit(ctx context.Context, c Cluster, now time.Time) error {
	err := h.repo.Admit(ctx, c.ID, now)
	if fail.ExitCode(err) != fail.Unsafe {
		return err
	}
	if _, intact := h.repo.Identity(); !intact {
		return err
	}
	if h.expects(c) || h.isAbandoned() {
		return nil
	}
	earlier := h.imports // their IDs are invented
	if h.main != nil {
		earlier = []*line{h.main}
	}
	for _, l := range earlier {
		if shared(c.Members, l.last.Source.Members) > 0 || c.Host != "" && l.mark.Host == c.Host {
			return nil
		}
	}
	return err
}

// CannotRelate reports whether another cluster may have claimed the repository, and none of its snapshots is
// left to show whether this one has taken its place.
func (h *History) CannotRelate(ctx context.Context, id object.ClusterID) bool {
	if h.main != nil || id == 0 {
		return false
	}
	claim, intact := h.repo.Identity()
	if intact {
		return h.hasSnapshots && claim.ClusterID != id
	}
	doc, err := h.repo.Documents().Read(ctx, "repository.json")
	if err == nil {
		err = object.Unseal("repository", 1, doc, &claim)
	}
	return errors.Is(err, object.ErrDamaged)
}

// isAbandoned reports whether a cluster has claimed the repository, but has no snapshot in it and is not
// about to store one. There is nothing to protect then.
func (h *History) isAbandoned() bool {
	claim, _ := h.repo.Identity()
	isRecorded := func(l *line) bool { return h.now.Sub(l.mark.Time) < LiveGrace }
	return !h.hasSnapshots && h.now.Sub(claim.Created) > LiveGrace &&
		!slices.ContainsFunc(h.lines, isRecorded)
}

// Rejects returns why a timeline is not, or would not be, the established history; "" if it is.
func (h *History) Rejects(t object.Timeline, c Cluster) string {
	switch l := find(h.lines, t); {
	case l == nil:
		return h.Cause(c)
	case l.standing != established:
		return h.causeOf(l)
	}
	return ""
}

// Yield returns ErrStray (fail.Unsafe) if a cluster must leave the repository to another history: one that
// was recorded within grace, and can be running elsewhere. cause is why the cluster contradicts the
// established history, if it does. Yield tells the other masters.
func (h *History) Yield(ctx context.Context, c Cluster, cause string, grace time.Duration) error {
	if h.main == nil || h.expects(c) {
		return nil
	}
	var live *line
	switch {
	case h.Replaced(c) != "" && h.successorMayRun(c, grace):
		live = h.main
		cause = cmp.Or(cause, h.Replaced(c))
	case cause != "":
		live = h.rivalOf(c, grace)
	}
	if live == nil {
		return nil
	}
	// The refusal matters more than the notes.
	_ = h.noteSplit(ctx, c, live)
	_ = putNote(ctx, h.repo, strayKey, strayKind,
		strayNote{Cluster: c.ID, Revision: c.Revision, Cause: cause, Host: c.Host, At: h.now.UTC()})
	sign := "timeline " + live.side.Timeline.String() + " is in use"
	if !live.mark.Time.IsZero() {
		sign = fmt.Sprintf("%s recorded timeline %s %s ago", live.mark.Host, live.side.Timeline,
			term.Age(max(h.now.Sub(live.mark.Time), 0)))
	}
	return fail.Refused(fmt.Errorf("%w: %s, and %s", ErrStray, cause, sign),
		hint.F("if that cluster still runs, follow the advice on one of its masters: %s; if this etcd replaces it: {steward backup create --adopt}",
			hint.F("{steward health}").Elsewhere()))
}

// successorMayRun reports whether the cluster that has replaced this one was not given up. A person who does
// that starts the old data on its machines.
func (h *History) successorMayRun(c Cluster, grace time.Duration) bool {
	members := h.main.lastMembers()
	returned := shared(c.Answering, members)
	sameHost := h.main.mark.Host == c.Host && (returned > 0 || len(c.Members) == 1)
	if sameHost || returned > 0 && 2*returned >= len(members) {
		return false
	}
	// Once both were seen to run, its silence decides nothing.
	wasStray := h.stray != nil && h.stray.Cluster == c.ID && h.stray.At.After(h.main.began)
	answers := slices.Contains(c.Beside, h.main.side.Timeline.Cluster)
	return wasStray || answers || h.now.Sub(h.main.recordedAt()) <= grace
}

// rivalOf returns the line whose cluster may be running beside this one; nil if there is none.
func (h *History) rivalOf(c Cluster, grace time.Duration) *line {
	own := h.newestOf(c.ID)
	live := h.main
	isRecent := func(t time.Time) bool { return h.now.Sub(t) <= grace }
	switch {
	case own == nil:
	case own.standing == undecided && c.lacksQuorumOf(own):
		if isRecent(own.recordedAt()) || own.last != nil && isRecent(own.side.Time) {
			return own
		}
	case own.last == nil && own.contradictedBy(c) != "":
		live = own // the established cluster may just have returned, and has no snapshot yet
	}
	// Two etcds with default settings even have the same member. Only their hosts tell them apart.
	twin := len(c.Members) == 1 && live.mark.Host != c.Host && h.main.last.Source.Host != c.Host
	if !twin && !c.lacksMemberOf(h.main) || !isRecent(live.recordedAt()) || live.beyondGap {
		return nil
	}
	return live
}

// recordedAt returns the last sign of a recorder at work; zero if the line has none, or has ended.
func (l *line) recordedAt() time.Time {
	if l.mark.Ended != "" {
		return time.Time{}
	}
	return cmp.Or(l.mark.Time, l.members.newest().At) // a recorder's first mark has no time
}

// Replaced returns why a cluster's history is no longer the default, although it has no break; "" unless a
// restored or accepted cluster has taken its place.
func (h *History) Replaced(c Cluster) string {
	if h.Judge(c).Relation != RelationReplaced || h.expects(c) {
		return ""
	}
	return fmt.Sprintf("cluster %s was replaced by cluster %s", c.ID, h.main.side.Timeline.Cluster)
}

// SplitOff returns why a cluster may be a minority of the one that its timeline follows; "" if it is not.
func (h *History) SplitOff(c Cluster) string {
	own := h.newestOf(c.ID)
	if own == nil || !c.lacksQuorumOf(own) {
		return ""
	}
	return "the cluster lacks most of the members " + namesOf(own.lastMembers())
}

// lacksMemberOf reports whether a line's cluster could run beside this one.
func (c Cluster) lacksMemberOf(l *line) bool {
	return len(c.Members) > 0 && shared(c.Members, l.lastMembers()) < len(l.lastMembers())
}

// lacksQuorumOf reports whether this cluster is a part of a line's, which could go on without it.
func (c Cluster) lacksQuorumOf(l *line) bool {
	n := shared(c.Members, l.lastMembers())
	return n > 0 && 2*n < len(l.lastMembers())
}
