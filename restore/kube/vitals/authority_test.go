package vitals

import (
	"crypto/x509"
	"fmt"
	"testing"

	"etcd-steward/internal/hint"
	"etcd-steward/restore/kube"
)

func TestAuthorities(t *testing.T) {
	old := []*x509.Certificate{{RawSubjectPublicKeyInfo: []byte("old")}}
	fresh := []*x509.Certificate{{RawSubjectPublicKeyInfo: []byte("new")}}
	for name, c := range map[string]struct {
		backup, live authorities
		want         string
	}{
		"unchanged":            {authorities{old, old}, authorities{old, old}, ""},
		"kubeadm init":         {authorities{old, old}, authorities{fresh, old}, "cluster-ca note;cluster-info failed;"},
		"replaced on purpose":  {authorities{old, old}, authorities{fresh, fresh}, "cluster-ca note;"},
		"during a rotation":    {authorities{old, old}, authorities{append(fresh, old...), old}, ""},
		"wrong in the backup":  {authorities{fresh, old}, authorities{fresh, old}, "cluster-info note;"},
		"without cluster-info": {authorities{old, nil}, authorities{old, nil}, ""},
	} {
		got := ""
		for _, f := range judgeAuthorities(c.backup, c.live, nil) {
			got += fmt.Sprintf("%s %s;", f.Check, f.State)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestJoinAddress(t *testing.T) {
	master := func(name, address string) string {
		return object("v1 Node", name, "", "status: {addresses: [{type: InternalIP, address: '"+address+"'}]}")
	}
	m1, moved, m2 := master("m1", "10.0.0.1"), master("m1", "10.1.0.1"), master("m2", "10.1.0.1")
	const failed = "cluster-info failed api-server"
	for _, c := range []struct {
		server string
		scene
	}{
		{"10.0.0.1", scene{"in place", list{m1}, list{m1}, "", ""}},
		{"10.0.0.1", scene{"moved under its name", list{m1}, list{moved}, "", failed}},
		{"10.0.0.1", scene{"the old node is deleted", list{m1}, list{m2}, "", failed}},
		{"10.0.0.1", scene{"its heartbeat is still awaited", list{m1}, list{m1}, "m1", ""}},
		{"10.0.0.1", scene{"only renamed", list{m1}, list{m1, master("m2", "10.0.0.1")}, "m1", ""}},
		{"10.1.0.1", scene{"corrected", list{m1}, list{m2}, "", ""}},
		{"api.prod", scene{"behind a load balancer", list{m1}, list{m2}, "", ""}},
		{"[fd00::1]", scene{"IPv6", list{master("m1", "fd00::1")}, list{m2}, "", failed}},
	} {
		cl := restored(c.backup, c.live)
		cl.env.Kubectl = func(...string) hint.Text { return hint.F("{kubectl}") }
		elapse(cl, c.dead)
		kubeconfig := "clusters: [{name: '', cluster: {server: 'https://" + c.server + ":6443'}}]"
		info := kube.Map{"data": map[string]any{"kubeconfig": kubeconfig}}
		got := brief(cl.judgeJoinAddress(info))
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
		cl.accepted = func(ref kube.Ref) bool { return ref == clusterInfo }
		if len(cl.judgeJoinAddress(info)) > 0 {
			t.Errorf("%s: --accept has no effect", c.name)
		}
	}
}
