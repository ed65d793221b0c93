package change

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
	"etcd-steward/membership"
)

// verify wants all members to agree on the members and the leader, no alarm, and the same hash of all keys at
// one revision.
func (j *job) verify(ctx context.Context) error {
	r := j.retry("comparing the members", j.pace.Start, j.survey)
	for r.next(ctx) {
		for _, m := range r.cluster.Members {
			if !m.Learner && !r.cluster.Up(m) {
				r.err = fmt.Errorf("%s does not follow the leader", m.Spec)
			}
		}
		gates := r.cluster.Gates(0)
		corrupt := false
		for _, g := range slices.Concat(gates.Agreement(), gates.Alarms()) {
			if g.Fix == membership.FixReplaceMember && j.basis.Removes != 0 { // it lasts beyond its repair
				corrupt = true
			} else {
				r.err = errors.New(g.String())
			}
		}
		if r.err == nil {
			r.err = j.compareHashes(ctx, len(r.cluster.Members))
		}
		if r.err == nil && corrupt {
			j.say("the alarm CORRUPT still refuses all writes; once no member differs: %s", hint.F("{steward alarm disarm}"))
		}
		if r.err == nil || fail.ExitCode(r.err) == fail.Wanting {
			break
		}
	}
	return r.err
}

// compareHashes compares the hashes of all voters. If their data differ, the error has the code Wanting.
func (j *job) compareHashes(ctx context.Context, members int) error {
	c, err := j.lookFor(ctx, probe.Options{Hash: true, HashTimeout: time.Duration(members) * hashLimit})
	if err != nil {
		return err
	}
	later := j.leftToRepair(c)
	members -= len(later)
	var first probe.Hash
	var by membership.Spec
	for _, m := range c.Members {
		switch {
		case m.Learner:
			continue
		case later.Has(uint64(m.ID)):
			term.Warn(j.say, "%s still has other data: %s", m.Short(), hint.F("{steward health}"))
			continue
		case m.Answer == nil:
			return fmt.Errorf("%s does not answer from here", m.Short())
		case m.Answer.Hash == nil:
			return fmt.Errorf("%s returned no hash: %w", m.Short(), m.Answer.HashErr)
		case by.ID == 0:
			first, by = *m.Answer.Hash, m.Spec
		}
		if equal, differ := first.Compare(*m.Answer.Hash); differ {
			return fail.New(fail.Wanting,
				fmt.Errorf("the members' data differ at revision %d: %s has the hash %08x, %s %08x",
					first.Revision, by, first.Sum, m.Spec, m.Answer.Hash.Sum),
				hint.F("find out which one differs from the majority: {steward health}"))
		} else if !equal {
			return errors.New("a compaction is in progress")
		}
	}
	hash := fmt.Sprintf("%08x", first.Sum)
	j.Output = map[string]any{"revision": first.Revision, "hash": hash, "members": members}
	j.say("all %d members have the hash %s at revision %d", members, hash, first.Revision)
	return nil
}

// leftToRepair returns the old members that differ from the majority, if a replacement has joined that. Only
// another plan can replace them, so this one must be able to end.
func (j *job) leftToRepair(c *membership.Cluster) probe.Side {
	var answers []*probe.Answer
	for _, m := range c.Members {
		if m.Answer != nil {
			answers = append(answers, m.Answer)
		}
	}
	all := probe.SidesAmong(answers)
	added, _ := j.basis.Added(c)
	if j.basis.Removes == 0 || all.IsTied() || !all.Sides[0].Has(uint64(added.ID)) {
		return nil
	}
	return slices.Concat(all.Sides[1:]...)
}
