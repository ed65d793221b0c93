package recorder

import (
	"context"
	"errors"
	"fmt"

	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/timeline"
)

// listMembers returns the members that have started, as a quorum confirms them.
func (m *member) listMembers(ctx context.Context) (all []timeline.Member, _ error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	list, err := m.cli.MemberList(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask %s for the members: %w", m.Endpoint, err)
	}
	for _, listed := range list.Members {
		if listed.Name != "" && len(listed.PeerURLs) > 0 {
			all = append(all, timeline.Member{ID: fmt.Sprintf("%016x", listed.ID), ClusterMember: object.ClusterMember{
				Name: listed.Name, PeerURLs: listed.PeerURLs, ClientURLs: listed.ClientURLs,
			}})
		}
	}
	return all, nil
}

// noteMembers stores the members unless they are the known ones, and returns those that the store has then.
func (l *openLog) noteMembers(ctx context.Context, m *member, t object.Timeline, known []timeline.Member,
) []timeline.Member {
	members, err := m.listMembers(ctx)
	if err != nil || timeline.SameMembers(members, known) {
		return known
	}
	ctx, cancel := context.WithTimeout(ctx, 2*askTimeout)
	defer cancel()
	rev, _, err := m.newest(ctx)
	if err == nil {
		err = timeline.NoteMembers(ctx, l.o.Repo, t, rev, members)
	}
	if err != nil && !errors.Is(err, store.Denied) { // a refusal would only be repeated
		l.o.Log.Debug("members not stored", "error", err)
		return known
	}
	return members
}

// recordMembers stores each change of the members, which a watch does not show.
func (s *session) recordMembers(ctx context.Context) {
	var known []timeline.Member
	for range ticks(ctx, s.r.o.Progress) {
		s.r.mu.Lock()
		t := s.r.known.timeline
		continues := !s.r.known.away && s.r.tail.check.Revision == 0
		s.r.mu.Unlock()
		if continues {
			known = s.r.noteMembers(ctx, s.m, t, known)
		}
	}
}
