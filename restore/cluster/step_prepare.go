package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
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

const (
	apiPrefix = "/registry" // kube-apiserver's default --etcd-prefix
	// keptLeases and keptBytes bound the removed leases that the plan keeps. All of them are in the backup.
	keptLeases = 20
	keptBytes  = 4 << 10
)

// leasePrefix returns where the API servers of a machine keep their leases.
func leasePrefix(m *host.Machine) string { return objectPrefix(m) + "masterleases/" }

// objectPrefix returns the prefix of all keys of a machine's API servers.
func objectPrefix(m *host.Machine) string {
	prefix := apiPrefix
	for _, p := range m.Part("kube-apiserver") {
		prefix = "/" + strings.Trim(cmp.Or(p.Settings["etcd-prefix"].Value, apiPrefix), "/")
	}
	return strings.TrimSuffix(prefix, "/") + "/"
}

// removeLeases deletes the leases of API servers and of leaders, and reports them with their values. They are
// read at the restored revision, which still has them after an interrupted run.
func (j restored) removeLeases(ctx context.Context, kv pb.KVClient) error {
	prefix := leasePrefix(j.machine)
	from, end := []byte(prefix), []byte(clientv3.GetPrefixRangeEnd(prefix))
	old, err := kv.Range(ctx, &pb.RangeRequest{
		Key: from, RangeEnd: end, Revision: int64(j.basis.NewRevision), Limit: keptLeases,
	})
	if err != nil && !isCompacted(err) {
		return fmt.Errorf("read %s: %w", prefix, err)
	}
	var servers []string
	for _, item := range old.GetKvs() {
		servers = append(servers, strings.TrimPrefix(string(item.GetKey()), prefix))
	}
	leaders, err := j.removeLeaderLeases(ctx, kv, servers)
	if err != nil {
		return err
	}
	removed, room := map[string][]byte{}, keptBytes
	for _, item := range append(old.GetKvs(), leaders...) {
		if room -= len(item.GetKey()) + len(item.GetValue()); room >= 0 {
			removed[string(item.GetKey())] = item.GetValue()
		}
	}
	j.Output = map[string]any{"removed": removed}
	if _, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: from, RangeEnd: end}); err != nil {
		return fmt.Errorf("remove %s: %w", prefix, err)
	}
	return nil
}

// removeLeaderLeases deletes the backup's leases of controller manager and scheduler, and returns them. Their
// successors would otherwise wait 15 seconds for holders that no longer exist. The leases stay if a holder
// may still run. servers are the addresses of the backup's API servers.
func (j restored) removeLeaderLeases(ctx context.Context, kv pb.KVClient, servers []string,
) (removed []*mvccpb.KeyValue, err error) {
	keys := leaderKeys(j.machine)
	if j.index > 0 || len(keys) == 0 {
		return nil, nil
	}
	if others := j.whole.UnfencedMasters(j.Late, servers); len(others) > 0 {
		j.Say("keeping the leader leases until they expire; not fenced: %.200s", strings.Join(others, ", "))
		return nil, nil
	}
	for _, key := range keys {
		old, err := kv.Range(ctx, &pb.RangeRequest{Key: []byte(key), Revision: int64(j.basis.NewRevision)})
		if err != nil && !isCompacted(err) {
			return nil, fmt.Errorf("read %s: %w", key, err)
		}
		for _, item := range old.GetKvs() {
			res, err := kv.Txn(ctx, deleteUnchanged(item))
			if err != nil {
				return nil, fmt.Errorf("remove %s: %w", key, err)
			}
			if res.GetSucceeded() {
				j.Progress("removed the stale leader lease %s", key)
			}
			removed = append(removed, item)
		}
	}
	return removed, nil
}

// deleteUnchanged returns a transaction that deletes one revision of a key. If the step is repeated after a
// control plane has started, the key belongs to a running leader.
func deleteUnchanged(item *mvccpb.KeyValue) *pb.TxnRequest {
	return &pb.TxnRequest{
		Compare: []*pb.Compare{{
			Key: item.GetKey(), Target: pb.Compare_MOD, Result: pb.Compare_EQUAL,
			TargetUnion: &pb.Compare_ModRevision{ModRevision: item.GetModRevision()},
		}},
		Success: []*pb.RequestOp{{Request: &pb.RequestOp_RequestDeleteRange{
			RequestDeleteRange: &pb.DeleteRangeRequest{Key: item.GetKey()},
		}}},
	}
}

// leaderKeys returns the keys of the leases for which a master's controller manager and scheduler compete.
func leaderKeys(m *host.Machine) (keys []string) {
	if len(m.Part("kube-apiserver")) == 0 {
		return nil
	}
	for _, w := range append(m.Part("kube-controller-manager"), m.Part("kube-scheduler")...) {
		name, namespace := w.Settings["leader-elect-resource-name"],
			w.Settings["leader-elect-resource-namespace"]
		if elect, set := w.Settings["leader-elect"]; set && !elect.On() ||
			name.Unclear != "" || namespace.Unclear != "" {
			continue
		}
		keys = append(keys, objectPrefix(m)+"leases/"+cmp.Or(namespace.Value, "kube-system")+"/"+
			cmp.Or(name.Value, w.Program))
	}
	return keys
}
