package host

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/internal/host/conf"
)

// TestMentions: who on this machine names a member that goes.
func TestMentions(t *testing.T) {
	m := Detect(unpackMachine(t, "events"))
	unit, env := "/etc/systemd/system/kube-apiserver.service", "/etc/kubernetes/apiserver"
	for url, want := range map[string][]Mention{
		"http://10.0.0.12:2379/": {{unit, "kube-apiserver", "etcd-servers", "https://10.0.0.12:2379"}},
		"https://10.0.0.12:2381": {{
			env, "kube-apiserver", "etcd-servers-overrides",
			"https://10.0.0.12:2381",
		}},
		"https://10.0.0.1:2379": nil,
	} {
		if diff := cmp.Diff(want, m.Mentions(url)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", url, diff)
		}
	}
	m = Detect(unpackMachine(t, "kubespray-host"))
	if got := m.Mentions("https://10.0.0.13:2380"); len(got) != 1 || got[0].Flag != "initial-cluster" ||
		got[0].File != "/etc/etcd.env" {
		t.Errorf("got %v", got)
	}
}

// TestMainEtcd: the API server's flags tell two etcds apart. The same port on another machine is neither.
func TestMainEtcd(t *testing.T) {
	m := Detect(unpackMachine(t, "events"))
	if e := m.MainEtcd(); e != nil {
		t.Errorf("%s listens on loopback only, which the API server does not use", e.Name)
	}
	for i, at := range []string{"https://10.0.0.11:2379", "https://10.0.0.11:2381"} {
		m.Etcds[i].Settings["advertise-client-urls"] = conf.Setting{Value: at}
	}
	main := m.MainEtcd()
	if main == nil || main.Name != "etcd" || main.Overrides(m) != nil {
		t.Fatalf("the main etcd is %+v", main)
	}
	if diff := cmp.Diff([]string{"/events"}, m.Etcds[1].Overrides(m)); diff != "" {
		t.Errorf("%s (-want +got):\n%s", m.Etcds[1].Name, diff)
	}
	if e := m.EtcdAt([]string{"https://192.0.2.1:2379", "https://192.0.2.1:2381"}); e != nil {
		t.Errorf("%s serves another machine's address", e.Name)
	}
}
