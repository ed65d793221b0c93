package verify

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"etcd-steward/restore/install"
	"etcd-steward/restore/kube"
	"etcd-steward/restore/kube/api"
	"etcd-steward/restore/kube/converge"
)

const kubeconfig = `{"clusters": [{"name": "c", "cluster": {"server": "https://127.0.0.1:1"}}],
"contexts": [{"name": "c", "context": {"cluster": "c"}}], "current-context": "c"}`

// newSite has a client that is never asked.
func newSite(t *testing.T) *MovedSite {
	file := filepath.Join(t.TempDir(), "config")
	err := os.WriteFile(file, []byte(kubeconfig), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	client, err := api.Connect(api.Options{Kubeconfig: file})
	if err != nil {
		t.Fatal(err)
	}
	return NewMovedSite(client, &install.AddressMap{
		Members: []install.MappedMember{{IP: "10.1.0.1"}}, LeftOut: []string{"10.0.0.3"},
		Hosts: map[string]string{
			"10.0.0.1": "10.1.0.1", "master": "api.dr", "fd00::1": "fd01::1", "api.prod": "api.prod",
		},
	})
}

// TestMovedEndpoints runs the real sed. What is reported as outdated must be what it changes.
func TestMovedEndpoints(t *testing.T) {
	for text, want := range map[string]string{
		"server: https://10.0.0.1:6443":                             "server: https://10.1.0.1:6443",
		"server: https://10.0.0.3:6443":                             "server: https://10.1.0.1:6443",
		"server: https://[fd00::1]:6443":                            "server: https://[fd01::1]:6443",
		"controlPlaneEndpoint: master\nrole: kubernetes.io/master":  "controlPlaneEndpoint: api.dr\nrole: kubernetes.io/master",
		"server: https://10.0.0.1\nproxy-url: http://10.0.0.11:313": "server: https://10.1.0.1\nproxy-url: http://10.0.0.11:313",
		"server: https://10.0.0.11:6443":                            "server: https://10.0.0.11:6443",
		"server: https://master.example:6443":                       "server: https://master.example:6443",
		"server: https://api.prod:6443":                             "server: https://api.prod:6443",
	} {
		s := newSite(t)
		outdated := s.addConfigMap(kube.Map{"data": map[string]any{"file": text}})
		sed := exec.CommandContext(t.Context(), "sed", "-E", s.sedScript())
		sed.Stdin = strings.NewReader(text)
		got, err := sed.Output()
		if err != nil || string(got) != want || outdated != (text != want) {
			t.Errorf("%q: got %q, outdated %t, %v", text, got, outdated, err)
		}
	}
}

func TestNodeTasks(t *testing.T) {
	old := node{name: "m1", address: "10.0.0.1", labels: []string{rolePrefix + "control-plane="}}
	renamed, kept := node{name: "n1", address: "10.1.0.1"}, old
	labelled := renamed
	labelled.labels, kept.address = old.labels, "10.1.0.1"
	for name, c := range map[string]struct {
		live []node
		want []string
	}{
		"not registered, and may keep its name": {[]node{old}, []string{"waiting"}},
		"under a new name":                      {[]node{old, renamed}, []string{"label", "delete"}},
		"the old node was deleted first":        {[]node{renamed}, []string{"label"}},
		"under its old name":                    {[]node{kept}, nil},
		"done":                                  {[]node{labelled}, nil},
	} {
		s := newSite(t)
		s.addNode(old)
		var got []string
		for _, task := range s.nodeTasks(c.live) {
			if task.State == converge.Waiting {
				got = append(got, "waiting")
				continue
			}
			got = append(got, strings.Fields(task.Next.String())[3]) // after kubectl --kubeconfig FILE
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
