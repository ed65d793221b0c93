package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rogpeppe/go-internal/testscript"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"etcd-steward/cmd/steward/internal/app"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/integration/cli"
	"etcd-steward/integration/lab"
)

// TestEveryDryRunIsTried fails for a command with --dry-run that neither a script's `dryrun` nor
// TestMachinesDryRun runs.
func TestEveryDryRunIsTried(t *testing.T) {
	lines := slices.Concat(cli.DryRunsOnMaster, cli.DryRunsWithoutEtcd)
	scripts, _ := filepath.Glob("testdata/*.txtar")
	for _, script := range scripts {
		text, err := os.ReadFile(script)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			if rest, ok := strings.CutPrefix(line, "dryrun steward "); ok {
				lines = append(lines, rest)
			}
		}
	}
	commands := map[string]*command.Spec{}
	for _, c := range app.Tree(confined()).Root.All() {
		commands[c.Path()] = c
	}
	tried := map[string]bool{
		"kube apply":         true, // against an API server, in integration/kubedrill
		"backup trust adopt": true, // on a released repository, in integration/compat
	}
	for _, line := range lines {
		words := strings.Fields(line)
		for commands[strings.Join(words, " ")] == nil {
			words = words[:len(words)-1]
		}
		tried[strings.Join(words, " ")] = true
	}
	for path, c := range commands {
		if c.Flag("dry-run") != nil && !tried[path] {
			t.Errorf("no script has `dryrun steward %s`", path)
		}
	}
}

// dryrun steward ARGS...: expects that the command succeeds with --dry-run --yes, and changes neither the
// script's files, which include the store, nor its cluster.
func cmdDryRun(ts *testscript.TestScript, neg bool, args []string) {
	state := func() []string {
		facts, err := cli.FileFacts(ts.Getenv("WORK"))
		ts.Check(err)
		if c := *ts.Value(clusterKey{}).(**lab.Cluster); c != nil {
			more, err := etcdFacts(c)
			ts.Check(err)
			facts = append(facts, more...)
		}
		return facts
	}
	before := state()
	cmdExits(ts, neg, slices.Concat([]string{"0"}, args, []string{"--dry-run", "--yes"}))
	if diff := cmp.Diff(before, state()); diff != "" {
		ts.Fatalf("the dry run has changed something:\n%s", diff)
	}
}

// etcdFacts returns a cluster's revision, members and alarms, and whether it was compacted or defragmented.
func etcdFacts(c *lab.Cluster) (facts []string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{c.Endpoint(0)}, Logger: zap.NewNop()})
	if err != nil {
		return nil, err
	}
	defer client.Close()
	first, err := client.Get(ctx, "any", clientv3.WithRev(1)) // fails after a compaction
	if err != nil {
		return nil, err
	}
	members, err := client.MemberList(ctx)
	if err != nil {
		return nil, err
	}
	status, err := client.Status(ctx, c.Endpoint(0))
	if err != nil {
		return nil, err
	}
	for i := range c.Members {
		var db unix.Stat_t // a defragmentation replaces the file
		if err := unix.Stat(filepath.Join(c.DataDir(i), "member/snap/db"), &db); err != nil {
			return nil, err
		}
		facts = append(facts, fmt.Sprint("inode ", db.Ino))
	}
	return append(facts, fmt.Sprint(first.Header.Revision, members.Members, status.Errors)), nil
}

// alarm: raises NOSPACE in the script's cluster, as a member does whose database was full.
func cmdAlarm(ts *testscript.TestScript, _ bool, _ []string) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	at := ts.Getenv("MEMBER0")
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{at}, Logger: zap.NewNop()})
	ts.Check(err)
	defer client.Close()
	status, err := client.Status(ctx, at)
	ts.Check(err)
	_, err = pb.NewMaintenanceClient(client.ActiveConnection()).Alarm(ctx, &pb.AlarmRequest{
		Action: pb.AlarmRequest_ACTIVATE, MemberID: status.Header.MemberId, Alarm: pb.AlarmType_NOSPACE,
	})
	ts.Check(err)
}
