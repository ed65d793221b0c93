package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"etcd-steward/backup/envelope"
	"etcd-steward/backup/recorder"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/snapshot"
	"etcd-steward/backup/store"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/recordtest"
	"etcd-steward/internal/probe"
)

// etcd [VERSION [FLAGS...]]: starts an etcd for one script that deletes, compacts, or counts revisions. It
// sets ETCDCTL_ENDPOINTS. etcd -wipe restarts the first member of `cluster` without its data.
func etcdFor(t *testing.T) func(ts *testscript.TestScript, neg bool, args []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if neg {
			ts.Fatalf("usage: etcd [VERSION [FLAGS...]]")
		}
		if slices.Equal(args, []string{"-wipe"}) {
			c := *ts.Value(clusterKey{}).(**lab.Cluster)
			c.Kill(0)
			ts.Check(os.RemoveAll(c.DataDir(0)))
			c.Restart(t, 0)
			c.WaitHealthy(t, 0)
			return
		}
		o := lab.EtcdOptions{UnsafeNoFsync: true}
		if len(args) > 0 {
			o.Version, o.ExtraArgs = args[0], args[1:]
		}
		ts.Setenv("ETCDCTL_ENDPOINTS", lab.StartEtcd(t, o).Endpoint(0))
	}
}

// record [-prove | -moment VARIABLE] [REVISION]: records changes of the script's etcd into its store up to a
// revision, by default the newest. -prove also records a member's hash, and writes the key "proven", since a
// proof is stored with the next event. -moment then takes a moment, at which the recorder confirms that
// revision.
func cmdRecord(ts *testscript.TestScript, neg bool, args []string) {
	prove := len(args) > 0 && args[0] == "-prove"
	if prove {
		args = args[1:]
	}
	var moment []string
	if len(args) > 1 && args[0] == "-moment" {
		moment, args = args[1:2], args[2:]
	}
	if neg || len(args) > 1 {
		ts.Fatalf("usage: record [-prove | -moment VARIABLE] [REVISION]")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	endpoint := ts.Getenv("ETCDCTL_ENDPOINTS")
	user, password, _ := strings.Cut(ts.Getenv("ETCDCTL_USER"), ":")
	cli, err := clientv3.New(clientv3.Config{
		Endpoints: []string{endpoint}, DialTimeout: 5 * time.Second,
		Logger: zap.NewNop(), Username: user, Password: password,
	})
	ts.Check(err)
	defer func() { _ = cli.Close() }()
	rev, err := newestRevision(ctx, cli)
	ts.Check(err)
	if len(args) == 1 {
		n, err := strconv.ParseInt(args[0], 10, 64)
		ts.Check(err)
		rev = object.Revision(n)
	}
	access := probe.Access{Endpoints: []string{endpoint}, Username: user, Password: password}
	rec, err := startRecorder(ctx, ts, access)
	ts.Check(err)
	defer func() { ts.Check(rec.Stop()) }()
	ts.Check(rec.Wait(ctx, rev))
	if moment != nil {
		cmdMoment(ts, false, moment)
		for taken := time.Now(); !rec.Status().ThroughTime.After(taken); time.Sleep(10 * time.Millisecond) {
			ts.Check(ctx.Err())
		}
	}
	if !prove {
		return
	}
	rec.Prove()
	for rec.Status().Proof == 0 {
		select {
		case <-ctx.Done():
			ts.Fatalf("no member returned its hash")
		case <-time.After(10 * time.Millisecond):
		}
	}
	resp, err := cli.Put(ctx, "proven", fmt.Sprint(rec.Status().Proof))
	ts.Check(err)
	ts.Check(rec.Wait(ctx, object.Revision(resp.Header.Revision)))
}

func newestRevision(ctx context.Context, cli *clientv3.Client) (object.Revision, error) {
	resp, err := cli.Get(ctx, "\x00")
	if err != nil {
		return 0, err
	}
	return object.Revision(resp.Header.Revision), nil
}

func startRecorder(ctx context.Context, ts *testscript.TestScript, access probe.Access) (*recordtest.Recorder,
	error,
) {
	policy, err := ownPolicy(ts.Getenv("STATE_DIRECTORY"))
	if err != nil {
		return nil, err
	}
	st, err := store.Open(ctx, store.Config{URL: ts.Getenv("STEWARD_STORE"), S3: store.S3Options{
		Endpoint: ts.Getenv("STEWARD_S3_ENDPOINT"), CAFile: ts.Getenv("STEWARD_S3_CA_FILE"),
		AccessKeyID: ts.Getenv("AWS_ACCESS_KEY_ID"), SecretAccessKey: ts.Getenv("AWS_SECRET_ACCESS_KEY"),
	}})
	if err != nil {
		return nil, err
	}
	r, err := repo.Open(ctx, st, "main")
	to, keyErr := envelope.ParseRecipients([]string{ts.Getenv("RECIPIENT")})
	if err = errors.Join(err, keyErr); err != nil {
		return nil, err
	}
	return recordtest.Start(recorder.Options{
		Repo: r.Trusting(policy), Cluster: snapshot.Cluster{Access: access}, Recipients: to,
		SpoolDir: filepath.Join(ts.Getenv("WORK"), "recorder"),
	})
}

// moment VARIABLE: sets a time that is after all earlier commands of the script and before all later ones, by
// this machine's clock.
func cmdMoment(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: moment VARIABLE")
	}
	now := time.Now()
	for time.Since(now) < 5*time.Millisecond { // IDs have milliseconds
		time.Sleep(time.Millisecond)
	}
	ts.Setenv(args[0], now.UTC().Format(time.RFC3339Nano))
}
