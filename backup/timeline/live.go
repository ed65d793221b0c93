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
	"etcd-steward/internal/probe"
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

// RunningClusters returns the cluster of a survey as each member with a quorum shows it. founded returns when a
// member began empty.
func RunningClusters(v *probe.View, host string, founded func(member uint64) time.Time) (all []Cluster) {
	for _, a := range probe.SidesOf(v).Sides[0] {
		if a.Quorum {
			c := ClusterOf(a, object.Revision(a.Revision), host)
			c.Founded = founded(a.MemberID)
			all = append(all, c)
		}
	}
	return all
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

// AskCluster returns a cluster with a revision that includes every write before the call; false without a quorum.
// It looks twice, since a member tells its revision before the linearizable read that makes it catch up.
func AskCluster(ctx context.Context, look func(context.Context) (*probe.View, error), host string) (Cluster, bool) {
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
		Cause:  cmp.Or(h.Returned(own.side.Timeline), own.contradictedBy(c), h.beganAnew(c)),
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
	return h.restoreOf(next, c.Revision, h.now) != nil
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
	return !h.hasSnapshots && h.now.Sub(claim.Created) > LiveGrace && !slices.ContainsFunc(h.lines, isRecorded)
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
