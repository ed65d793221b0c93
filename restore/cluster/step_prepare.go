package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// testKey is written, read and deleted.
const testKey = "etcd-steward/restore-test"

// prepare makes the restored cluster ready for the control plane. API servers that no longer exist would stay
// endpoints of the kubernetes service for as long as their leases are there; those that start write new ones.
func (j restored) prepare(ctx context.Context) error {
	return j.persist(ctx, func(conn *probe.Conn) error { return j.prepareOn(ctx, conn) })
}

func (j restored) prepareOn(ctx context.Context, conn *probe.Conn) error {
	if err := j.disarm(ctx, conn); err != nil {
		return err
	}
	kv := pb.NewKVClient(conn)
	if j.basis.Bump > 0 {
		old := int64(j.basis.NewRevision) - 1
		_, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(testKey), Revision: old})
		if !isCompacted(err) {
			return fmt.Errorf("check that revision %d is compacted: %w", old,
				cmp.Or(err, errors.New("it can still be read")))
		}
	}
	if err := j.removeLeases(ctx, kv); err != nil {
		return err
	}
	return testWrite(ctx, kv, j.Plan.ID)
}

func isCompacted(err error) bool { return errors.Is(rpctypes.Error(err), rpctypes.ErrCompacted) }

// disarm disarms the alarms that came with the backup. They name members that no longer exist.
func (j restored) disarm(ctx context.Context, conn *probe.Conn) error {
	list, err := pb.NewClusterClient(conn).MemberList(ctx, &pb.MemberListRequest{})
	if err != nil {
		return fmt.Errorf("list members: %w", err)
	}
	m := pb.NewMaintenanceClient(conn)
	all, err := m.Alarm(ctx, &pb.AlarmRequest{Action: pb.AlarmRequest_GET})
	if err != nil {
		return fmt.Errorf("list alarms: %w", err)
	}
	for _, a := range all.GetAlarms() {
		for _, member := range list.GetMembers() {
			if member.GetID() == a.GetMemberID() {
				return fail.Refused(fmt.Errorf("the restored member %s has raised alarm %s", member.GetName(),
					a.GetAlarm()), hint.F("{steward health}; the old state comes back with: {steward restore rollback}"))
			}
		}
		if _, err := m.Alarm(ctx, &pb.AlarmRequest{
			Action: pb.AlarmRequest_DEACTIVATE, MemberID: a.GetMemberID(), Alarm: a.GetAlarm(),
		}); err != nil {
			return fmt.Errorf("disarm alarm %s: %w", a.GetAlarm(), err)
		}
		j.Say("disarmed alarm %s of member %x", a.GetAlarm(), a.GetMemberID())
	}
	return nil
}

// testWrite proves that the cluster takes writes.
func testWrite(ctx context.Context, kv pb.KVClient, value string) error {
	key := []byte(testKey)
	if _, err := kv.Put(ctx, &pb.PutRequest{Key: key, Value: []byte(value)}); err != nil {
		return fmt.Errorf("write a test key: %w", err)
	}
	got, err := kv.Range(ctx, &pb.RangeRequest{Key: key})
	if err != nil {
		return fmt.Errorf("read the test key: %w", err)
	}
	if len(got.GetKvs()) != 1 || string(got.GetKvs()[0].GetValue()) != value {
		return errors.New("the test key does not have the value that was written")
	}
	if _, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key}); err != nil {
		return fmt.Errorf("remove the test key: %w", err)
	}
	return nil
}

func (j restored) takeBackup(ctx context.Context) error {
	// The store knows by now. If the key stays, it does no harm.
	brief, cancel := context.WithTimeout(ctx, j.pace.Silent)
	defer cancel()
	_ = j.persist(brief, func(conn *probe.Conn) error {
		_, err := pb.NewKVClient(conn).DeleteRange(brief, &pb.DeleteRangeRequest{Key: []byte(resumedKey)})
		return err
	})
	if j.whole.Clone {
		j.Say("the clone has no backup: give it its own store or cluster name before stewardd starts")
		return nil
	}
	id, err := j.site.Backup(ctx, j.Progress)
	if err != nil {
		return fmt.Errorf("the cluster is restored, but has no backup yet: %w", err)
	}
	j.Output = map[string]string{"backup": id}
	return nil
}
