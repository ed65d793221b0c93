package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"etcd-steward/integration/lab"
)

// How much more than etcd's own start `steward member start` may take, and than a restore's memory.
const (
	startLimit       = 1.3
	startMemoryLimit = 1.2
)

// starts compares the start of a sound member behind `steward member start` with that of etcd alone. It also
// compares the command's memory with that of `restore data-dir`, for such a start and for one that restores.
func (b *bench) starts() {
	r := b.startFilled(false)
	b.took(r.steward("backup", "create", "--endpoints", r.etcd.Endpoint(0), "--recipient", r.recipient))
	backedUp := time.Now()
	r.etcd.Stop(0)
	var alone, behind, checking []float64
	for range b.rounds {
		took, _ := b.untilServing(r, r.etcd.DataDir(0), false)
		alone = append(alone, took)
		took, memory := b.untilServing(r, r.etcd.DataDir(0), true)
		behind, checking = append(behind, took), append(checking, memory)
	}
	target := filepath.Join(b.TempDir(), "restored")
	_, plain := b.took(r.restore(target))
	b.remove(target)
	time.Sleep(time.Until(backedUp.Add(90 * time.Second))) // or it would wait for that itself
	_, restoring := b.untilServing(r, target, true)

	what := fmt.Sprintf("`steward member start`, database of %d MB: ", b.mb)
	b.ratio(what+"a sound member's start, against etcd alone", startLimit, "with steward", behind, "etcd", alone)
	b.ratioIn("MB", what+"its memory then, against `restore data-dir`", startMemoryLimit,
		"member start", []float64{median(checking)}, "restore", []float64{plain})
	b.ratioIn("MB", what+"its memory if it restores, against `restore data-dir`", startMemoryLimit,
		"member start", []float64{restoring}, "restore", []float64{plain})
}

// untilServing returns the seconds until an etcd answers a read, and the memory of steward before it, in MB.
func (b *bench) untilServing(r *rig, dir string, behindSteward bool) (seconds, anonMB float64) {
	client, peer := lab.FreeAddr(b), r.etcd.PeerURL(0)
	cmd := exec.Command(lab.Tool(b, "etcd-3.6"), "--data-dir", dir, "--name", r.etcd.Members[0].Name,
		"--listen-client-urls", "http://"+client, "--advertise-client-urls", "http://"+client,
		"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer, "--quota-backend-bytes=34359738368",
		"--initial-cluster", r.etcd.Members[0].Name+"="+peer)
	if behindSteward {
		etcd := cmd.Args
		cmd = r.steward("member", "start", "--restore", "--identity", r.identity)
		cmd.Args = append(append(cmd.Args, "--"), etcd...)
	}
	start := time.Now()
	p := lab.Start(b, "etcd", cmd)
	defer p.Stop()
	becameEtcd, peak := make(chan struct{}), make(chan float64, 1)
	go func() { peak <- watchAnon(p.PID(), becameEtcd) }()
	for !p.Ended() && isProgram(p.PID(), r.path("steward")) {
		time.Sleep(time.Millisecond)
	}
	close(becameEtcd)
	for !p.Ended() && !serves(b.Context(), client) {
		time.Sleep(20 * time.Millisecond)
	}
	if p.Ended() {
		b.Fatalf("etcd has ended: %s", p.Tail(4<<10))
	}
	return time.Since(start).Seconds(), <-peak
}

func isProgram(pid int, path string) bool {
	running, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return running == path
}

// serves connects anew, since a client that has failed pauses for a second.
func serves(ctx context.Context, address string) bool {
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }()
	_, err = pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("none")})
	return err == nil
}
