package act

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/internal/probe"
)

const (
	apiPrefix = "/registry" // kube-apiserver's default --etcd-prefix
	// testKey is written, read and deleted.
	testKey = "etcd-steward/restore-test"
	// keptLeases is how many keys of removed leases the plan keeps.
	keptLeases = 20
)

// prepare makes the restored cluster ready for the control plane. API servers that no longer exist would stay
// endpoints of the kubernetes service for as long as their leases are there; those that start write new ones.
func (j *job) prepare(ctx context.Context) error {
	conn, err := j.dial(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	kv := pb.NewKVClient(conn)
	prefix := apiPrefix
	for _, p := range j.machine.Part("kube-apiserver") {
		prefix = "/" + strings.Trim(cmp.Or(p.Settings["etcd-prefix"].Value, apiPrefix), "/")
	}
	prefix += "/masterleases/"
	gone, err := kv.DeleteRange(ctx, &pb.DeleteRangeRequest{
		Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)), PrevKv: true,
	})
	if err != nil {
		return fmt.Errorf("remove %s: %w", prefix, err)
	}
	var removed []string
	for _, item := range gone.GetPrevKvs()[:min(keptLeases, len(gone.GetPrevKvs()))] {
		removed = append(removed, string(item.GetKey()))
	}
	j.Output = map[string]any{"removed": removed}
	return testWrite(ctx, kv, j.Plan.ID)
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

// dial connects to the first member that answers.
func (j *job) dial(ctx context.Context) (conn *probe.Conn, err error) {
	err = errors.New("the members' client URLs are unknown")
	access := j.access()
	for _, u := range access.Endpoints {
		if conn, err = probe.DialURL(ctx, access, u, 0); err == nil {
			return conn, nil
		}
	}
	return nil, fmt.Errorf("connect to the restored cluster: %w", err)
}

func (j *job) takeBackup(ctx context.Context) error {
	if j.basis.Clone {
		j.Say("the clone has no backup: give it its own store or cluster name before stewardd starts")
		return nil
	}
	id, err := j.site.Backup(ctx, j.Say)
	if err != nil {
		return fmt.Errorf("the cluster is restored, but has no backup yet: %w", err)
	}
	j.Output = map[string]string{"backup": id}
	return nil
}
