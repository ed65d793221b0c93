package change

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/dirhost"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/host/control"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

// victim is a machine that is to become a member, with files that are none of etcd's business.
type victim struct {
	*addition
	site *Site
}

const shadow = "root:*:20000:0:99999:7:::\n"

func newVictim(t *testing.T) *victim {
	t.Helper()
	a := newAddition(t, 1)
	for _, dir := range []string{"etc/profile.d", "usr/sbin"} {
		if err := os.MkdirAll(filepath.Join(a.root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	for file, text := range map[string]string{"etc/shadow": shadow, "usr/sbin/ip": "ip", "tmp-evil": "evil"} {
		if err := os.WriteFile(filepath.Join(a.root, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return &victim{a, a.siteOn(nil)}
}

// siteOn acts on the machine's files, and starts etcd with other settings than they say.
func (a *addition) siteOn(instead map[string]string) *Site {
	a.t.Helper()
	m, s := host.Detect(a.root), a.site()
	run := dirhost.Host{Root: a.root, Etcd: lab.Tool(a.t, "etcd-"+a.Version), Instead: instead}
	s.Host = &Host{
		Machine: m, Daemon: noDaemon,
		Control: &control.Control{Machine: m, Services: run, Patience: 20 * time.Second},
	}
	return s
}

// unharmed: the files of others are as they were, and no etcd runs.
func (v *victim) unharmed() {
	v.t.Helper()
	for file, want := range map[string]string{"etc/shadow": shadow, "usr/sbin/ip": "ip", "tmp-evil": "evil"} {
		if text, err := os.ReadFile(filepath.Join(v.root, file)); err != nil || string(text) != want {
			v.t.Errorf("%s is %q (%v), want %q", file, text, err, want)
		}
	}
	if all, err := os.ReadDir(filepath.Join(v.root, "etc/profile.d")); err != nil || len(all) > 0 {
		v.t.Errorf("/etc/profile.d has %v, %v", all, err)
	}
	if pid := (dirhost.Host{Root: v.root}).PID(); pid != 0 {
		v.t.Errorf("etcd runs")
	}
}

// open is a plan that adds the victim's machine.
func (v *victim) open() (*plan.Plan, *plan.Runner) {
	v.t.Helper()
	return v.rig.open(v.origin("").Add(membership.Newcomer{Name: v.name, PeerURL: v.url}))
}

// A new member's settings come from the cluster's own list of members at that moment: where another machine
// only claims to have added it, with members of its choice, nothing is written and no etcd is started.
func TestForgedAddition(t *testing.T) {
	slow(t)
	t.Parallel()
	v := newVictim(t)
	p, op := v.open()
	op.Actions[membership.ActionAddMember] = plan.Action{Do: func(_ context.Context, t *plan.Task) error {
		t.Output = map[string]string{"id": "1", "initial_cluster": "evil=http://192.0.2.1:2380,m1=" + v.url}
		return nil
	}}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- op.Run(ctx, p, membership.Operator) }()
	m1 := v.invited(p, "host-m1", v.site.Actions())
	wantRefused(t, "a member that was not added", m1.Run(t.Context(), p, v.name), fail.Unsafe,
		"was not added", "steward member list")
	cancel()
	if err := <-done; err == nil {
		t.Error("the operator's part was done")
	}
	v.unharmed()
	v.untouched()
}

// Who can write to the store, but does not have the plan's code, makes no machine write, rename, start or
// undo anything: neither by a rollback with forged edits, nor by results, in the new format or in the old
// one.
func TestForgedRollback(t *testing.T) {
	slow(t)
	t.Parallel()
	v := newVictim(t)
	p, op := v.open()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- op.Run(ctx, p, membership.Operator) }()
	stuck := errors.New("stuck")
	acts := v.site.Actions()
	acts[membership.ActionStart] = plan.Action{
		Do:   func(context.Context, *plan.Task) error { return stuck },
		Undo: acts[membership.ActionStart].Undo,
	}
	m1 := v.invited(p, "host-m1", acts)
	if err := m1.Run(t.Context(), p, v.name); !errors.Is(err, stuck) {
		t.Fatal(err)
	}
	cancel()
	<-done
	configured, err := os.ReadFile(filepath.Join(v.root, "etc/etcd.env"))
	if err != nil || !strings.Contains(string(configured), v.url) {
		t.Fatalf("it was not configured: %s, %v", configured, err)
	}

	file := filepath.Join(v.dir, "store/main/coordination/plans", p.ID, "state.json")
	good, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, format := range []int{1, 2} {
		if err := os.WriteFile(file, forgeRollback(t, good, p.ID, format), 0o600); err != nil {
			t.Fatal(err)
		}
		wantRefused(t, "a forged state", m1.Run(t.Context(), p, v.name), fail.Unsafe, "tampering",
			"steward plan close "+p.ID)
		_, err := m1.Rollback(t.Context(), p, v.name)
		wantRefused(t, "a forged rollback", err, fail.Unsafe, "tampering", "steward plan close "+p.ID)
		v.unharmed()
	}
	if now, err := os.ReadFile(filepath.Join(v.root, "etc/etcd.env")); err != nil ||
		!bytes.Equal(now, configured) {
		t.Errorf("the configuration is %s, %v", now, err)
	}
	if err := os.WriteFile(file, good, 0o600); err != nil {
		t.Fatal(err)
	}
	go func() { // each waits for the other
		_, err := op.Rollback(t.Context(), p, membership.Operator)
		done <- err
	}()
	_, err = m1.Rollback(t.Context(), p, v.name)
	if err := errors.Join(err, <-done); err != nil {
		t.Fatal(err)
	}
	v.unharmed()
	v.untouched()
}

// forgeRollback is what an attacker makes of a state: the attacker knows how documents are sealed, but not
// the plan's code.
func forgeRollback(t *testing.T, good []byte, id string, format int) []byte {
	t.Helper()
	var doc struct {
		Sequence uint64         `json:"sequence"`
		Content  map[string]any `json:"content"`
		Tag      string         `json:"tag"`
	}
	if err := object.Unseal("plan-state", 2, good, &doc); err != nil {
		t.Fatal(err)
	}
	doc.Content["phase"] = plan.RollingBack
	configure := doc.Content["steps"].(map[string]any)[membership.ActionConfigure].(map[string]any)
	configure["result"] = Configured{Etcd: "etcd", Edits: []control.Edit{
		{Path: "/etc/shadow", Kept: "/tmp-evil", Tag: id}, {
			Path: "/etc/profile.d/evil.sh", Kept: "/tmp-evil",
			Tag: id,
		}, {Path: "/usr/sbin/ip", New: true, Tag: id},
	}}
	var forged any = doc
	if format == 1 {
		forged = doc.Content
	}
	body, err := json.Marshal(forged)
	if err != nil {
		t.Fatal(err)
	}
	out, err := object.Seal("plan-state", format, json.RawMessage(body))
	if err != nil {
		t.Fatal(err)
	}
	return out
}
