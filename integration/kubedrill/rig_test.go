package kubedrill

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/integration/controlplane"
	"etcd-steward/integration/lab"
)

func TestMain(m *testing.M) {
	lab.RunAtOnce(8) // the drills mostly wait for leases and grace periods
	os.Exit(m.Run())
}

// A rig is a control plane whose every change stewardd records in an encrypted directory store.
type rig struct {
	*controlplane.Plane
	*recorder
	t *testing.T
}

// A recorder is the part of a rig that subtests share.
type recorder struct {
	dir, config, identity, store string

	owner  *testing.T
	listen string
	daemon *lab.Process
	floor  int64 // etcd's revision when the daemon started
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRig(t *testing.T, o controlplane.Options) *rig {
	t.Helper()
	dir := t.TempDir()
	r := &rig{t: t, Plane: controlplane.Start(t, o), recorder: &recorder{
		dir: dir, config: filepath.Join(dir, "steward.yaml"), identity: filepath.Join(dir, "identity"),
		store: filepath.Join(dir, "store"), owner: t, listen: lab.FreeAddr(t),
	}}
	id, err := age.GenerateX25519Identity()
	must(t, err)
	must(t, os.Mkdir(r.store, 0o700))
	must(t, os.WriteFile(r.identity, []byte(id.String()+"\n"), 0o600))
	must(t, os.WriteFile(r.config, fmt.Appendf(nil, `store: %[1]q
encryption: {recipients: [%[2]s], identity_file: %[3]q}
trust: {key_file: "%[4]s/signing-key"}
listen: %[5]s
clusters:
  - name: main
    endpoints: [%[6]q]
    dial_timeout: 1m
    snapshot: {schedule: "@daily", jitter: 0s, spool: "%[4]s/spool"}
    changes: {flush: 1s}
    prune: {schedule: never}
    verify: {schedule: never}
    health: {enabled: false}
`, r.store, id.Recipient(), r.identity, dir, r.listen, r.Etcd.Endpoint(0)), 0o600))
	r.startRecording()
	r.awaitRecorded(r.floor)
	return r
}

// in returns the rig for use in a subtest.
func (r *rig) in(t *testing.T) *rig { return &rig{Plane: r.Plane, recorder: r.recorder, t: t} }

// run runs a subtest.
func (r *rig) run(name string, test func(t *testing.T, r *rig)) bool {
	return r.t.Run(name, func(t *testing.T) { test(t, r.in(t)) })
}

func (r *rig) environment() []string {
	return []string{
		"PATH=" + os.Getenv("PATH"), "HOME=" + r.dir, "TMPDIR=" + r.dir, "STEWARD_CONFIG=" + r.config,
		"KUBECONFIG=" + r.Kubeconfig, lab.Threads(), lab.Collections(),
	}
}

// command prepares steward with the rig's configuration, identity and administrator's kubeconfig.
func (r *rig) command(args ...string) *exec.Cmd {
	cmd := exec.CommandContext(r.t.Context(), lab.Built("steward"), args...)
	cmd.Env = r.environment()
	return cmd
}

func (r *rig) steward(args ...string) (stdout, stderr string, exit int) {
	r.t.Helper()
	var out, notes strings.Builder
	cmd := r.command(args...)
	cmd.Stdout, cmd.Stderr = &out, &notes
	if err := cmd.Run(); cmd.ProcessState == nil {
		r.t.Fatalf("%v: run `make build`", err)
	}
	return out.String(), notes.String(), cmd.ProcessState.ExitCode()
}

// mustSteward returns the standard output of a command that must succeed.
func (r *rig) mustSteward(args ...string) string {
	r.t.Helper()
	stdout, stderr, exit := r.steward(args...)
	if exit != 0 {
		r.t.Fatalf("steward %s: exit code %d\n%s%s", strings.Join(args, " "), exit, stdout, stderr)
	}
	return stdout
}

func (r *rig) startRecording() {
	r.floor = r.Revision(r.t)
	cmd := exec.Command(lab.Built("stewardd"), "--config", r.config)
	cmd.Env = append(r.environment(), "STATE_DIRECTORY="+r.dir, "CACHE_DIRECTORY="+r.dir)
	r.daemon = lab.Start(r.owner, "stewardd", cmd)
}

var recordedMetric = regexp.MustCompile(`(?m)^steward_changes_recorded_revision\S* (\S+)$`)

func (r *rig) awaitRecorded(revision int64) {
	r.t.Helper()
	controlplane.Eventually(r.t, fmt.Sprint("revision ", revision, " is in the store"), func() error {
		select {
		case <-r.daemon.Done():
			r.t.Fatalf("stewardd ended: %v", r.daemon.Err())
		default:
		}
		res, err := http.Get("http://" + r.listen + "/metrics")
		if err != nil {
			return err
		}
		defer res.Body.Close()
		page, _ := io.ReadAll(res.Body)
		m := recordedMetric.FindSubmatch(page)
		if m == nil {
			return errors.New("nothing is recorded")
		}
		if got, _ := strconv.ParseFloat(string(m[1]), 64); int64(got) < revision {
			return fmt.Errorf("recorded up to %.0f", got)
		}
		return nil
	})
}

// mark returns etcd's current revision, once that is in the store.
func (r *rig) mark() int64 {
	r.t.Helper()
	r.awaitRecorded(r.floor) // revisions before the timeline's first snapshot cannot be restored
	revision := r.Revision(r.t)
	r.awaitRecorded(revision)
	return revision
}

// toRevision returns the flag that names a restore point.
func toRevision(revision int64) string { return fmt.Sprint("--to-revision=", revision) }

// restoreOptions are deviations from a proper restore.
type restoreOptions struct {
	flags          []string // for `steward restore data-dir`, such as --bump-revision=0
	keepAPIServers bool     // they keep running while etcd is replaced
	keepLeases     bool     // the controllers wait 15 s for their predecessors' leases
	etcdOnly       bool     // the test starts the other components
}

// restore kills the plane, restores etcd to a revision, and starts everything again. It waits for the API
// servers but not for the controllers, and returns the restored etcd's first revision.
func (r *rig) restore(revision int64, o restoreOptions) (newRevision int64) {
	t, member := r.t, r.Etcd.Members[0]
	t.Helper()
	r.KillControllers()
	if !o.keepAPIServers {
		r.KillAPIServers()
	}
	r.daemon.Stop()
	r.Etcd.Kill(0)
	must(t, os.RemoveAll(member.DataDir))
	r.mustSteward(append([]string{
		"restore", "data-dir", "--yes", toRevision(revision), "--data-dir", member.DataDir,
		"--name", member.Name, "--initial-cluster", member.Name + "=" + member.PeerURL,
		"--initial-advertise-peer-urls", member.PeerURL,
	}, o.flags...)...)
	r.StartEtcd(t)
	r.startRecording()
	if o.etcdOnly {
		return r.floor
	}
	r.StartAPIServers(t)
	if o.keepLeases {
		r.ControllerManager.Launch(t)
		r.Scheduler.Launch(t)
	}
	r.StartControllers(t)
	return r.floor
}
