package act

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/probe"
	"etcd-steward/internal/term"
)

// sayEvery is how often progress messages repeat why a step waits.
const sayEvery = 10 * time.Second

// verify waits until all members serve the restored cluster, with the same hash of all keys.
func (j restored) verify(ctx context.Context) error {
	access := j.access()
	began, told := time.Now(), time.Now()
	for {
		// Hashing takes the members' time, so it waits until all have started.
		v, err := probe.Look(ctx, access, probe.Options{})
		if err != nil {
			return err
		}
		hash, why := j.commonHash(v)
		if why == nil {
			o := probe.Options{Hash: true, HashTimeout: j.pace.Agree} // a large database takes minutes
			if v, err = probe.Look(ctx, access, o); err != nil {
				return err
			}
			hash, why = j.commonHash(v)
		}
		if why == nil {
			j.Say("%s the hash %08x at revision %d",
				term.Counted(len(j.expected()), "member has", "members have"), hash.Sum, hash.Revision)
			j.Output = map[string]any{"revision": hash.Revision, "hash_kv": hash.Sum}
			return nil
		}
		if fail.ExitCode(why) != fail.Failed || time.Since(began) > j.pace.Agree {
			return fail.Hint(fmt.Errorf("the restored cluster is not complete: %w", why),
				"check etcd's log on that machine (steward doctor), then: steward restore run, with "+
					"--without NAME if it is down; the old state comes back with: steward restore rollback")
		}
		if time.Since(told) > sayEvery {
			j.Say("waiting for the restored cluster: %v", why)
			if pid, err := j.control.Running(ctx, j.etcd); err == nil && pid <= 0 {
				j.Say("%s has no process; for the reason: steward doctor", j.etcd.Name)
			}
			j.UpdateLate(ctx)
			told = time.Now()
		}
		if err := probe.Pause(ctx, j.pace.Poll); err != nil {
			return err
		}
	}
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
		case got.Hash.Revision != first.Revision || got.Hash.Compact != first.Compact:
			return nil, errors.New("the members are still compacting")
		case got.Hash.Sum != first.Sum:
			return nil, fail.New(fail.Wanting, fmt.Errorf("the data of %s differ at revision %d", want.Name,
				got.Hash.Revision), "")
		}
	}
	return first, nil
}
