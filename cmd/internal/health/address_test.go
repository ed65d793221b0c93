package health

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// etcdAt starts a member by its flags, where the lab's own clusters have the right ones.
func etcdAt(t *testing.T, name string, flags ...string) *lab.Process {
	t.Helper()
	return lab.Start(t, name, exec.Command(lab.Tool(t, "etcd-3.6"), append([]string{
		"--name", name, "--data-dir", filepath.Join(t.TempDir(), name), "--log-level",
		"error", "--unsafe-no-fsync",
	}, flags...)...))
}

func portOf(t *testing.T) string {
	t.Helper()
	_, port, err := net.SplitHostPort(lab.FreeAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// seenKinds looks until a member leads, and returns who has which finding.
func seenKinds(t *testing.T, endpoint string, voters int) map[Kind][]Finding {
	t.Helper()
	var v *probe.View
	lab.Eventually(t, 30*time.Second, "the members answer", func() (err error) {
		if v, err = probe.Look(t.Context(), probe.Access{Endpoints: []string{endpoint}},
			probe.Options{Peers: true}); err == nil && (!v.Agreed().Quorum || v.State().Up != voters) {
			err = fmt.Errorf("%s", v.State())
		}
		return err
	})
	all := map[Kind][]Finding{}
	for _, f := range Judge(Input{Now: time.Now(), View: v}) {
		all[f.Kind] = append(all[f.Kind], f)
	}
	return all
}

// TestLoopbackURLs: three members on three addresses that all advertise one loopback URL are found, and named
// for that; none is called dead.
func TestLoopbackURLs(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	t.Parallel()
	client, peer := portOf(t), portOf(t)
	var initial []string
	for i := range 3 {
		initial = append(initial, fmt.Sprintf("m%d=http://127.0.0.%d:%s", i+1, i+2, peer))
	}
	for i := range 3 {
		at := fmt.Sprintf("http://127.0.0.%d:", i+2)
		etcdAt(t, fmt.Sprint("m", i+1), "--listen-client-urls", at+client, "--advertise-client-urls",
			"http://127.0.0.1:"+client,
			"--listen-peer-urls", at+peer, "--initial-advertise-peer-urls", at+peer, "--initial-cluster",
			strings.Join(initial, ","))
	}
	got := seenKinds(t, "http://127.0.0.2:"+client, 3)
	if len(got["unreachable"])+len(got["fault-tolerance"])+len(got["peer-unreachable"]) > 0 ||
		len(got["misrouted"]) != 3 {
		t.Errorf("got %+v", got)
	}
	for i, f := range got["misrouted"] {
		want := fmt.Sprintf(
			"steward member update m%d http://127.0.0.%d:%s --client-url http://127.0.0.%[2]d:%[4]s", i+1,
			i+2, peer, client)
		if f.Next.String() != want {
			t.Errorf("got  %s\nwant %s", f.Next, want)
		}
	}
}

// TestPeerURLUnreached: a member that serves its clients and whose peer URL leads nowhere is not all green.
func TestPeerURLUnreached(t *testing.T) {
	if testing.Short() {
		t.Skip("starts etcd")
	}
	t.Parallel()
	client, peer := portOf(t), portOf(t)
	etcdAt(t, "m1", "--listen-client-urls", "http://127.0.0.1:"+client, "--advertise-client-urls",
		"http://127.0.0.1:"+client,
		"--listen-peer-urls", "http://127.0.0.1:"+peer, "--initial-advertise-peer-urls", "http://127.0.0.1:1",
		"--initial-cluster", "m1=http://127.0.0.1:1")
	got := seenKinds(t, "http://127.0.0.1:"+client, 1)
	if f := got["peer-unreachable"]; len(f) != 1 || f[0].Member != "m1" ||
		!strings.Contains(f[0].Evidence, "http://127.0.0.1:1: ") ||
		!strings.Contains(f[0].Next.String(), "steward member update m1 http://ADDRESS:2380") {
		t.Errorf("got %+v", got)
	}
}
