package prepare

import (
	"slices"
	"testing"
)

func TestFitAddresses(t *testing.T) {
	const (
		ip       = "clusterIP: 10.0.0.1, clusterIPs: [10.0.0.1], "
		otherIP  = "clusterIP: 10.0.0.2, clusterIPs: [10.0.0.2]"
		ports    = "ports: [{port: 1, nodePort: 30001}, {port: 2, nodePort: 30002}]"
		headless = "clusterIP: None, clusterIPs: [None]"
	)
	for _, c := range []struct{ name, stored, live, taken, want, note string }{
		{"free", ip + ports, "", "node port 30003", ip + ports, ""},
		{"IP taken", ip + ports, "", "cluster IP 10.0.0.1", ports, "cluster IP 10.0.0.1"},
		{
			"port taken", ip + ports, "", "node port 30002",
			ip + "ports: [{port: 1, nodePort: 30001}, {port: 2}]", "node port 30002",
		},
		{
			"TCP and UDP", "ports: [{nodePort: 30001}, {nodePort: 30001}]", "", "node port 30001",
			"ports: [{}, {}]", "node port 30001",
		},
		{"health check", "healthCheckNodePort: 30009", "", "node port 30009", "", "node port 30009"},
		{"held by itself", ip + ports, "spec: {" + ip + ports + "}", "node port 30001", ip + ports, ""},
		{"headless", headless, "", "cluster IP None", headless, ""},
	} {
		u, want := parseObject("v1 Service", "spec: {"+c.stored+"}"), []string(nil)
		if c.note != "" {
			want = []string{c.note + " is taken by other; another is used"}
		}
		notes := FitAddresses(u, parseOptional("v1 Service", c.live), map[string]string{c.taken: "other"})
		if !slices.Equal(notes, want) {
			t.Errorf("%s: notes %q", c.name, notes)
		}
		wantObject(t, u, parseObject("v1 Service", "spec: {"+c.want+"}"))
	}

	u := parseObject("v1 Service", "spec: {"+ip+ports+"}")
	notes := FitAddresses(u, parseObject("v1 Service", "spec: {"+otherIP+"}"), nil)
	const kept = "keeps cluster IP 10.0.0.2, which is immutable; it had cluster IP 10.0.0.1"
	if !slices.Equal(notes, []string{kept}) {
		t.Errorf("created again with another IP: notes %q", notes)
	}
	wantObject(t, u, parseObject("v1 Service", "spec: {"+ports+"}"))
}
