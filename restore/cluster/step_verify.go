package cluster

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
	"etcd-steward/internal/wait"
)

// verify waits until all members serve the restored cluster, with the same hash of all keys.
func (j restored) verify(ctx context.Context) error {
	access, began := j.access(), time.Now()
	pid, unknown := j.control.Running(ctx, j.etcd)
	if j.Again && unknown == nil && pid == 0 { // systemd may have given up since the earlier run
		j.Say("starting %s again", j.etcd.Name)
		if err := j.launchEtcd(ctx); err != nil {
			return err
		}
	}
	return wait.Retry{
		Every: j.pace.Poll / 4, Limit: j.pace.Agree, GiveUp: incompleteCluster,
		Report: func(why error) {
			j.Progress("waiting for the restored cluster: %v", why)
			if pid, err := j.control.Running(ctx, j.etcd); err == nil && pid <= 0 {
				j.Say("%s has no process; for the reason: %s", j.etcd.Name, hint.F("{steward doctor}"))
			}
			j.UpdateLate(ctx)
		},
	}.Do(ctx, func() (final bool, _ error) {
		if err := j.control.CheckStart(ctx, j.etcd, began.Add(-opensWithin)); err != nil {
			return true, explainStart(err)
		}
		var hash *probe.Hash
		// Hashing a large database takes minutes, so it waits until all members have started.
		for _, o := range []probe.Options{{}, {Hash: true, HashTimeout: j.pace.Agree}} {
			v, err := probe.Look(ctx, access, o)
			if err != nil {
				return true, err
			}
			if hash, err = j.commonHash(v); fail.ExitCode(err) == fail.Failed {
				return false, err
			} else if err != nil {
				return true, incompleteCluster(err)
			}
		}
		j.Progress("%s the hash %08x at revision %d",
			term.Counted(len(j.expected()), "member has", "members have"), hash.Sum, hash.Revision)
		j.Output = map[string]any{"revision": hash.Revision, "hash_kv": hash.Sum}
		return true, nil
	})
}

func incompleteCluster(why error) error {
	return fail.Hint(fmt.Errorf("the restored cluster is not complete: %w", why),
		hint.F("check etcd's log on that machine (%s), then: {steward restore run}, with --without NAME if it is down; the old state comes back with: {steward restore rollback}",
			hint.F("{steward doctor}").Elsewhere()))
}

// commonHash returns the hash that all members have, if they were asked for it, or why the cluster is not
// yet the restored one.
func (j restored) commonHash(v *probe.View) (first *probe.Hash, err error) {
	a := v.Agreed()
	if a.Leader == 0 {
		return nil, errors.New("it has no leader yet")
	}
	if len(a.Members) != len(j.basis.Members) {
		return nil, fmt.Errorf("it has %s instead of %d", term.Counted(len(a.Members), "member", "members"),
			len(j.basis.Members))
	}
	for _, want := range j.expected() {
		i := slices.IndexFunc(a.Members, func(m probe.Member) bool { return m.Name == want.Name })
		if i < 0 {
			return nil, fmt.Errorf("%s has not joined yet", want.Name)
		}
		got := v.ByID(a.Members[i].ID)
		switch {
		case got == nil || got.Err != nil:
			return nil, fmt.Errorf("%s does not answer yet", want.Name)
		case got.ClusterID != uint64(j.basis.ClusterID):
			return nil, fail.Refused(fmt.Errorf("%s serves cluster %x instead of %s", want.Name,
				got.ClusterID, j.basis.ClusterID), "")
		case got.Revision < int64(j.basis.NewRevision):
			return nil, fail.Refused(fmt.Errorf("%s is at revision %d instead of %d", want.Name, got.Revision,
				j.basis.NewRevision), "")
		case !v.Hashed:
		case got.Hash == nil:
			return nil, fmt.Errorf("%s returned no hash: %w", want.Name, got.HashErr)
		case first == nil:
			first = got.Hash
		default:
			if equal, differ := first.Compare(*got.Hash); differ {
				return nil, fail.New(fail.Wanting, fmt.Errorf("the data of %s differ at revision %d", want.Name,
					got.Hash.Revision), "")
			} else if !equal {
				return nil, errors.New("the members are still compacting")
			}
		}
	}
	return first, nil
}
