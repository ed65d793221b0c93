package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
)

const (
	repositories = "testdata/repositories/"
	etcdVersion  = "3.6"
)

// A recording describes a repository. It is the file want.json beside the store.
type recording struct {
	// Identity decrypts the repository, and protects nothing else.
	Identity string
	// Trust is the flag that accepts the host that wrote it.
	Trust string
	// Plan is the ID of an open plan. Plans of format 1 have no Code.
	Plan, Code string
	// States come from the original etcd: at the snapshot, inside the change log, and at its end.
	States []state
}

// A state is the content of an etcd.
type state struct {
	Revision int64
	HashKV   uint32
	Keys     []string
}

func readState(t *testing.T, etcd *lab.Cluster) state {
	client := etcd.Client(t)
	all, err := client.Get(t.Context(), "", clientv3.WithPrefix())
	check(t, err)
	s := state{Revision: all.Header.Revision, HashKV: etcd.HashKV(t, 0, 0).Hash}
	for _, kv := range all.Kvs {
		lease, err := client.TimeToLive(t.Context(), clientv3.LeaseID(kv.Lease))
		check(t, err)
		s.Keys = append(s.Keys, fmt.Sprintf("%s=%q created=%d modified=%d version=%d lease=%x ttl=%d",
			kv.Key, kv.Value, kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease, lease.GrantedTTL))
	}
	return s
}

// A site is a directory with a store and with all state of the programs.
type site struct{ steward, dir string }

func (s site) writeFile(t *testing.T, name, text string) {
	path := filepath.Join(s.dir, name)
	check(t, os.MkdirAll(filepath.Dir(path), 0o700))
	check(t, os.WriteFile(path, []byte(text), 0o600))
}

// writeConfig sets both addresses, since their defaults belong to this machine's own etcd and stewardd.
func (s site) writeConfig(t *testing.T, endpoint, more string) {
	s.writeFile(t, "config.yaml", fmt.Sprintf(
		"store: file://%s/store\nlisten: %s\nclusters: [{endpoints: [%q], changes: {flush: 1s}}]\n%s",
		s.dir, lab.FreeAddr(t), endpoint, more))
}

func (s site) command(t *testing.T, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(t.Context(), program, append(args, "--config", s.dir+"/config.yaml")...)
	cmd.Dir, cmd.Env = s.dir, []string{
		"HOME=" + s.dir, "STATE_DIRECTORY=" + s.dir + "/daemon", "CACHE_DIRECTORY=" + s.dir + "/cache",
		"STEWARD_STATE=" + s.dir + "/state", "STEWARD_IDENTITY=" + s.dir + "/identity.txt",
	}
	return cmd
}

// runSteward returns the output of a command that must succeed. The first argument is split into words.
func (s site) runSteward(t *testing.T, words string, args ...string) string {
	t.Helper()
	var stderr bytes.Buffer
	cmd := s.command(t, s.steward, append(strings.Fields(words), args...)...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("steward %s %s: %v\n%s%s", words, strings.Join(args, " "), err, out, &stderr)
	}
	return string(out)
}

// newReader returns a site with this tree's steward and without an etcd.
func newReader(t *testing.T) site {
	s := site{machines.Program(t, "cmd/steward"), t.TempDir()}
	s.writeConfig(t, "http://"+lab.FreeAddr(t), "")
	return s
}

// TestRepositories verifies and restores the repository of every release, and reads its plan.
func TestRepositories(t *testing.T) {
	t.Parallel()
	releases, err := os.ReadDir(repositories)
	check(t, err)
	for _, release := range releases {
		t.Run(release.Name(), func(t *testing.T) {
			s := newReader(t)
			check(t, os.CopyFS(s.dir, os.DirFS(repositories+release.Name())))
			var want recording
			check(t, json.Unmarshal([]byte(readFile(t, s.dir+"/want.json")), &want))
			s.writeFile(t, "identity.txt", want.Identity)
			t.Run("plan", func(t *testing.T) { s.checkPlan(t, want) })
			t.Run("verify", func(t *testing.T) { s.runSteward(t, "backup verify --all", want.Trust) })
			for _, at := range want.States {
				t.Run(fmt.Sprint("rev", at.Revision), func(t *testing.T) { s.checkRestore(t, want, at) })
			}
		})
	}
}

// A planStatus is a part of the output of `steward plan status`.
type planStatus struct {
	ID, Phase     string
	Authenticated bool
	Events        []json.RawMessage
}

func (s site) readPlanStatus(t *testing.T) (status planStatus) {
	check(t, json.Unmarshal([]byte(s.runSteward(t, "plan status -o json")), &status))
	return status
}

func (s site) checkPlan(t *testing.T, r recording) {
	if r.Code != "" {
		s.writeFile(t, "state/plans/"+r.Plan+"/code", r.Code)
	}
	got := s.readPlanStatus(t)
	if got.ID != r.Plan || got.Phase != "open" || got.Authenticated != (r.Code != "") ||
		len(got.Events) == 0 {
		t.Errorf("plan %s is %s with %d events (authenticated: %t), want %s open and begun",
			got.ID, got.Phase, len(got.Events), got.Authenticated, r.Plan)
	}
}

func (s site) checkRestore(t *testing.T, r recording, want state, flags ...string) {
	dir := t.TempDir() + "/data"
	s.runSteward(t, "restore data-dir --single --name m1 --bump-revision 0 --yes "+strings.Join(flags, " "), r.Trust,
		"--to-revision", fmt.Sprint(want.Revision), "--data-dir", dir,
		"--initial-advertise-peer-urls", "http://"+lab.FreeAddr(t),
		"--owner", fmt.Sprintf("%d:%d", os.Getuid(), os.Getgid()))
	if diff := cmp.Diff(want, readState(t, lab.StartEtcdOn(t, etcdVersion, dir))); diff != "" {
		t.Errorf("the restored etcd differs (-original +restored):\n%s", diff)
	}
}

// TestKits unpacks node kits of both formats. Only a master can write one, so they come from a golden
// repository that integration/release recorded on a machine.
func TestKits(t *testing.T) {
	t.Parallel()
	s := newReader(t)
	check(t, exec.CommandContext(t.Context(), "tar", "-C", s.dir, "-xzf",
		"../release/testdata/golden/2026-12.tar.gz").Run())
	want := readFile(t, s.dir+"/etcd.yaml")
	for store, identity := range map[string]string{"store": "identity.txt", "rekeyed": "rekeyed.txt"} {
		to := t.TempDir() + "/kit"
		s.runSteward(t, "restore kit --host m1 --yes", "--to", to, "--store", s.dir+"/"+store,
			"--identity", identity, "--trust", strings.TrimSpace(readFile(t, s.dir+"/host")))
		if diff := cmp.Diff(want, readFile(t, to+"/etc/kubernetes/manifests/etcd.yaml")); diff != "" {
			t.Errorf("the kit in %s differs (-original +restored):\n%s", store, diff)
		}
	}
}
