package heal

import (
	"context"
	"errors"
	"slices"
	"strings"

	"etcd-steward/cmd/internal/recovery"
	"etcd-steward/cmd/steward/internal/examiner"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/probe"
	"etcd-steward/restore/survivor"
)

// judgeMember returns [recovery.Nothing] if this master's etcd is a voter with a quorum and the data of the
// known cluster, and only then notes the cluster in the journal. It returns [recovery.Refuse] for a member
// that has a quorum and other data, and the zero value for one that has no quorum or may be healed.
func (p *pass) judgeMember(ctx context.Context) recovery.Choice {
	m, e, dir, err := p.own()
	access, unusable := ownAccess(p.Session)
	if err != nil || unusable != nil {
		return recovery.Choice{}
	}
	a, j := askOwn(ctx, access), p.journal
	hadOthers := slices.ContainsFunc(j.Endpoints, func(at endpoint) bool { return at.Member != e.Member() })
	if a == nil || (hadOthers && examiner.IsNewborn(m, e)) {
		return recovery.Choice{}
	}
	c := recovery.Choice{Order: recovery.Order{Action: recovery.Refuse}, Next: hint.F("{steward recover}")}
	_, err = m.Whose(e)
	_, wal := examiner.LogOf(m, e)
	differs, isConfirmed := compareData(ctx, access, a)
	vanished := j.vanished(a.Members)
	switch {
	case errors.Is(err, host.ErrNoIdentity):
		c.Found = "etcd still runs, but " + wal + " has no log any more."
	case len(vanished) > 0 && !survivor.ExplainsFewerMembers(wal):
		c.Found = "This member no longer lists " + strings.Join(vanished, ", ") + ", and its log shows no removal. " +
			"Its cluster may have begun anew, and may have writes that the others lack."
		c.Next = hint.F("{steward recover --endpoints %s}; if the others are gone for good: %s",
			strings.Join(j.urls(), ","), hint.MoveAside(j.file))
	case differs:
		c.Found = "The data of " + m.Hostname + " differs from the others'."
	case hadOthers && !isConfirmed && !examiner.Founded(m, e, examiner.AnyWrite).IsZero():
		c.Found = "An empty cluster has begun on this master, and its data cannot be compared with the others'."
	default:
		c = working
		if !isConfirmed && len(a.Members) > 1 {
			c.Found += " Its data could not be compared with the others'."
		}
		j.Cluster, j.Endpoints, j.Mount = recovery.ID(a.ClusterID), nil, mountOf(dir)
		for _, listed := range a.Members {
			for _, url := range listed.Reached() {
				j.Endpoints = append(j.Endpoints, endpoint{listed.Name, url})
			}
		}
	}
	return c
}

// compareData compares a member with those that answer, by the hashes that delay no write. Without a hash,
// both results can be false.
func compareData(ctx context.Context, access probe.Access, own *probe.Answer) (differs, isConfirmed bool) {
	v := probe.WholeView(ctx, access, &probe.View{Answers: []probe.Answer{*own}})
	probe.AddHashes(ctx, access, v)
	hashed := v.ByID(own.MemberID)
	confirms := func(other *probe.Answer) bool {
		return other.MemberID != own.MemberID && other.Hash != nil && *other.Hash == *hashed.Hash
	}
	return !recovery.Works(recovery.Member{ID: recovery.ID(own.MemberID)}, recovery.SidesOf(v)),
		hashed != nil && hashed.Hash != nil && slices.ContainsFunc(v.Answering(), confirms)
}

// vanished returns the known members that a list lacks, if it is shorter. Otherwise they have other names.
func (j *journal) vanished(list []probe.Member) (names []string) {
	for _, e := range j.Endpoints {
		names = append(names, e.Member)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(list) >= len(names) {
		return nil
	}
	return slices.DeleteFunc(names, func(name string) bool {
		return slices.ContainsFunc(list, func(m probe.Member) bool { return m.Name == name })
	})
}
