package install_test

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"strings"
	"testing"

	"etcd-steward/backup/kit"
	"etcd-steward/backup/repo/object"
	"etcd-steward/internal/certs"
	"etcd-steward/internal/fail"
	"etcd-steward/restore/install"
)

func member(name, host string) object.ClusterMember {
	return object.ClusterMember{
		Name: name, PeerURLs: []string{"https://" + host + ":2380"},
		ClientURLs: []string{"https://" + host + ":2379"},
	}
}

// targetMachine returns the successor of node1. Member m3 is left out.
func targetMachine(t *testing.T) install.TargetMachine {
	t.Helper()
	m, err := install.ParseAddressMap(strings.Fields("m1=n1@10.1.0.1 m2=n2@fd00::2 etcd=n4@10.1.0.4 m5=n5@10.1.0.5 " +
		"api.prod=api.dr 10.0.0.8=10.0.0.9 10.0.0.9=10.0.0.8 10.0.0.7=10.0.0.7"))
	if err == nil {
		err = m.Resolve([]object.ClusterMember{
			member("m1", "10.0.0.1"), member("m2", "10.0.0.2"), member("m3", "10.0.0.3"),
			member("etcd", "etcd"), member("m5", "[fd01:0::5]"),
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	return install.TargetMachine{Map: m, OldHost: "node1", NewHost: "DR1"}
}

// rewrites has a line before and after; a line alone is unchanged.
const rewrites = `ETCD_NAME="m1" => ETCD_NAME="n1"
etcd --name m1 --data-dir /var/lib/m1 => etcd --name n1 --data-dir /var/lib/m1
["etcd", "--name", "m1"] => ["etcd", "--name", "n1"]
name: 'm1' # of etcd => name: 'n1' # of etcd
  - --name=etcd =>   - --name=n4
  name: etcd
image: registry.k8s.io/etcd:3.6.5-0
--initial-cluster=m3=http://10.0.0.3:1,m1=http://10.0.0.1:1,etcd=http://etcd:1 => --initial-cluster=n1=http://10.1.0.1:1,n4=http://10.1.0.4:1
--etcd-servers=https://10.0.0.3:2379,https://10.0.0.2:2379 => --etcd-servers=https://[fd00::2]:2379
--etcd-servers-overrides=/a#http://10.0.0.1:1;http://10.0.0.3:1,/b#http://etcd:1 => --etcd-servers-overrides=/a#http://10.1.0.1:1,/b#http://10.1.0.4:1
--listen-client-urls=https://127.0.0.1:2379,https://[fd01::5]:2379 => --listen-client-urls=https://127.0.0.1:2379,https://10.1.0.5:2379
--advertise-address=10.0.0.2 --bind-address=0.0.0.0 => --advertise-address=fd00::2 --bind-address=0.0.0.0
--node-ip=10.0.0.1,fd01::5 --hostname-override=node1 => --node-ip=10.1.0.1,10.1.0.5 --hostname-override=dr1
advertise-address.endpoint: 10.0.0.1:6443 => advertise-address.endpoint: 10.1.0.1:6443
    server: https://API.prod:6443 =>     server: https://api.dr:6443
controlPlaneEndpoint: "api.prod:6443" => controlPlaneEndpoint: "api.dr:6443"
    server: https://10.0.0.7:6443
#   server: https://example.org
["--api-audiences=x","--etcd-servers=https://10.0.0.1:1"] => ["--api-audiences=x","--etcd-servers=https://10.1.0.1:1"]
{name: address, value: api.prod} => {name: address, value: api.dr}
10.0.0.8 10.0.0.9 => 10.0.0.9 10.0.0.8
10.0.0.11 110.0.0.1 /etc/ssl/10.0.0.1/etcd-10.0.0.1.pem
--service-account-issuer=https://api.prod:6443`

func TestRewrite(t *testing.T) {
	for line := range strings.SplitSeq(rewrites, "\n") {
		old, want, changes := strings.Cut(line, " => ")
		if !changes {
			want = old
		}
		k := &kit.Kit{Entries: []kit.Entry{{Path: "/etc/kubernetes/file", Data: []byte(old)}}}
		changed, err := targetMachine(t).Rewrite(k)
		if got := string(k.Entries[0].Data); err != nil || got != want || (changed != nil) != changes {
			t.Errorf("%s\n got %s\nwant %s\n%v", old, got, want, err)
		}
	}
}

// TestOldSite: a kit with which a program would reach the old site, or take its address, is refused.
func TestOldSite(t *testing.T) {
	for _, c := range []struct{ file, text, host string }{
		{"kubernetes/kubelet.conf", "- cluster:\n    server: https://lb.prod:6443", "lb.prod"},
		{"kubernetes/admin.conf", `{"server": "https://10.0.0.100"}`, "10.0.0.100"},
		{"kubernetes/api.yaml", "- --etcd-servers=https://10.0.0.3:2379", "10.0.0.3"},
		{"kubernetes/api.yaml", "- --etcd-servers\n- https://e1.prod:2379", "e1.prod"},
		{"default/kube", "--etcd-servers \\\n  https://e1.prod:2379", "e1.prod"},
		{"default/kube", `KUBE_ETCD_SERVERS="--etcd-servers=http://e1:2379"`, "e1"},
		{"kubernetes/api.yaml", "- --advertise-address=192.168.0.1", "192.168.0.1"},
		{"kubernetes/vip.yaml", "image: kube-vip\nvalue: 10.0.0.100", "10.0.0.100"},
		{"kubernetes/vip.yaml", "image: kube-vip\n- name: address\n  value: vip.prod", "vip.prod"},
		{"keepalived/keepalived.conf", "virtual_ipaddress {\n 10.0.0.100/24\n}", "10.0.0.100"},
		{"haproxy/haproxy.cfg", "  server a node2:6443 check", "node2"},
	} {
		k := &kit.Kit{Entries: []kit.Entry{{Path: "/etc/" + c.file, Data: []byte(c.text)}}}
		_, err := targetMachine(t).Rewrite(k)
		if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(fail.AdviceOf(err).String(), "--map "+c.host+"=NEW;") {
			t.Errorf("%q: %v; hint: %s", c.text, err, fail.AdviceOf(err).String())
		}
	}
}

func TestRename(t *testing.T) {
	got := targetMachine(t).Rename(certs.LeafOf(&x509.Certificate{
		Subject: pkix.Name{CommonName: "system:node:node1"}, DNSNames: []string{"node1", "*.prod"},
		IPAddresses: []net.IP{net.ParseIP("10.96.0.1"), net.ParseIP("10.0.0.1")},
	}))
	const want = "system:node:dr1[dr1 *.prod 10.96.0.1 10.1.0.1 api.dr]"
	if text := fmt.Sprint(got.CommonName, got.Hosts); text != want {
		t.Errorf("got %s, want %s", text, want)
	}
}

// TestSecondEtcd: the members of an etcd for events move with their hosts, and keep their names.
func TestSecondEtcd(t *testing.T) {
	got := targetMachine(t).Map.Apply([]object.ClusterMember{member("e1", "10.0.0.1"), member("e3", "10.0.0.3")})
	if len(got) != 1 || fmt.Sprint(got[0]) != fmt.Sprint(member("e1", "10.1.0.1")) {
		t.Errorf("members %v", got)
	}
}

func TestBadMap(t *testing.T) {
	for _, text := range []string{
		"m1", "m1=n1", "m1=n1@host", "m1=n 1@10.1.0.1", "m1=n1@127.0.0.1", "m1=n1@10.1.0.1,m2=n2@10.1.0.1",
		"m1=n1@10.1.0.1,a=b,a=c", "m1=n1@10.1.0.1,a=$(b)", "m9=n1@10.1.0.1", "m1=n1@10.1.0.1,m2=10.1.0.2",
	} {
		m, err := install.ParseAddressMap(strings.Split(text, ","))
		if err == nil {
			err = m.Resolve([]object.ClusterMember{member("m1", "10.0.0.1"), member("m2", "10.0.0.2")})
		}
		if fail.ExitCode(err) != fail.Usage {
			t.Errorf("%s: %v", text, err)
		}
	}
}
