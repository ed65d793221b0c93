package change

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/plan"
	"etcd-steward/membership"
)

// TestRemovedByItsID: a machine whose etcd has the removed member's name and URL, and the data of another
// member, or of another cluster's, is not touched. It was: an m3 that had been added again meanwhile was
// stopped, and its data renamed.
func TestRemovedByItsID(t *testing.T) {
	slow(t)
	t.Parallel()
	c := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true})
	st, err := c.Client(t).Status(t.Context(), c.Endpoint(0))
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	write := func(path, text string) {
		t.Helper()
		if err := os.MkdirAll(filepath.Dir(root+path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(root+path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("/usr/local/bin/etcd", "")
	write("/etc/systemd/system/etcd.service",
		"[Service]\nExecStart=/usr/local/bin/etcd --name m3 --data-dir /var/lib/etcd "+
			"--initial-advertise-peer-urls http://127.0.0.1:2380\n")
	if err := os.MkdirAll(root+"/var/lib/etcd", 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.CopyFS(root+"/var/lib/etcd/member/wal",
		os.DirFS(filepath.Join(c.DataDir(0), "member", "wal"))); err != nil {
		t.Fatal(err)
	}
	mine := membership.Spec{
		ID: membership.ID(st.Header.MemberId), Name: "m3",
		PeerURLs: []string{"http://127.0.0.1:2380"},
	}
	for name, b := range map[string]membership.Basis{
		"the member itself": {
			ClusterID: membership.ID(st.Header.ClusterId), Removes: mine.ID,
			Members: []membership.Spec{mine},
		},
		"added again meanwhile": {
			ClusterID: membership.ID(st.Header.ClusterId), Removes: 7,
			Members: []membership.Spec{{ID: 7, Name: "m3", PeerURLs: mine.PeerURLs}},
		},
		"another cluster's m3": {ClusterID: 8, Removes: mine.ID, Members: []membership.Spec{mine}},
	} {
		h := &Host{Machine: host.Detect(root)}
		h, e, err := h.detect()
		if err != nil || e == nil {
			t.Fatalf("%+v, %v", e, err)
		}
		doc, err := json.Marshal(b)
		if err != nil {
			t.Fatal(err)
		}
		err = onHost(t, h, plan.Task{Plan: &plan.Plan{Basis: doc}}).checkRemoved()
		went := h.checkData(e, b)
		if name == "the member itself" {
			if err != nil || went != nil {
				t.Errorf("%s: %v, %v", name, err, went)
			}
			continue
		}
		for what, err := range map[string]error{"retired": err, "data": went} {
			if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), "are those of member") {
				t.Errorf("%s: %s: %v, want a refusal", name, what, err)
			}
		}
	}
	asked := func(b membership.Basis) error {
		doc, err := json.Marshal(b)
		if err != nil {
			t.Fatal(err)
		}
		return onHost(t, &Host{Machine: host.Detect(root)}, plan.Task{
			Plan: &plan.Plan{ID: "p", Basis: doc}, Step: plan.Step{Party: "m4"},
		}).checkNew()
	}
	n := membership.Newcomer{Name: "m4", PeerURL: "http://10.0.0.4:2380"}
	err = asked(membership.Basis{
		ClusterID: membership.ID(st.Header.ClusterId), Adds: &n,
		Members: []membership.Spec{mine},
	})
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(fail.AdviceOf(err).String(), "--without m4") {
		t.Errorf("the new machine's part is undone on another member's machine: %v", err)
	}
	if err := asked(membership.Basis{
		ClusterID: membership.ID(st.Header.ClusterId), Adds: &n,
		Members: []membership.Spec{{ID: 7, Name: "m3"}},
	}); err != nil {
		t.Errorf("the new machine's part is not undone there: %v", err)
	}
}

// onHost is a job on a machine.
func onHost(t *testing.T, h *Host, task plan.Task) *local {
	t.Helper()
	j, err := (&Site{Host: h}).begin(&task)
	if err != nil {
		t.Fatal(err)
	}
	l, err := j.here(host.Remove)
	if err != nil {
		t.Fatal(err)
	}
	return l
}
