package config

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/internal/host"
)

// clientPorts are those of kubespray's two etcds. Their peers listen one port below and one above.
var clientPorts = map[string]int{"etcd": 2379, "etcd-events": 2383}

// unitOf returns the unit of a member whose cluster has these peers.
func unitOf(clientPort, peerPort int, initialCluster string) string {
	return fmt.Sprintf("[Service]\nExecStart=/usr/bin/etcd --listen-client-urls=http://127.0.0.1:%d "+
		"--listen-peer-urls=http://192.0.2.1:%d --initial-advertise-peer-urls=http://192.0.2.1:%[2]d "+
		"--initial-cluster=%s\n", clientPort, peerPort, initialCluster)
}

func machineWith(t *testing.T, units map[string]string) string {
	t.Helper()
	root := t.TempDir()
	dir := filepath.Join(root, "etc/systemd/system")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for name, text := range units {
		if err := os.WriteFile(filepath.Join(dir, name+".service"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return root
}

func kubesprayWithEvents(t *testing.T) string {
	t.Helper()
	return machineWith(t, map[string]string{
		"etcd":        unitOf(2379, 2380, "etcd1=http://192.0.2.1:2380,etcd2=http://192.0.2.2:2380"),
		"etcd-events": unitOf(2383, 2382, "etcd1-events=http://192.0.2.1:2382"),
	})
}

// A selection is what a person types and has exported. Ports stand for endpoints.
type selection struct {
	etcd, cluster      string
	flagPort, variable int
}

func (s selection) resolve(root, path string) (*Cluster, error) {
	o := Options{Path: path, Root: root, Etcd: s.etcd, Cluster: s.cluster, Etcdctl: true}
	o.LookupEnv = func(name string) (string, bool) {
		if name == "ETCDCTL_ENDPOINTS" && s.variable != 0 {
			return fmt.Sprint("http://127.0.0.1:", s.variable), true
		}
		return "", false
	}
	if s.flagPort != 0 {
		o.Flags = []Flag{{"--endpoints", "cluster.endpoints", fmt.Sprint("http://192.0.2.2:", s.flagPort)}}
	}
	cfg, err := Resolve(o)
	if err != nil {
		return nil, err
	}
	return cfg.Cluster(cmp.Or(s.cluster, cfg.Selected()))
}

func allSelections() (all []selection) {
	for etcd := range clientPorts {
		for _, cluster := range []string{"", "main", "events"} {
			for _, flagPort := range []int{0, 2379, 2383} {
				for _, variable := range []int{0, 2379, 2383} {
					all = append(all, selection{etcd, cluster, flagPort, variable})
				}
			}
		}
	}
	return all
}

// TestEtcdIsObeyedOrRefused tries every combination of selectors on every way to configure the machine. The
// result leads to the named etcd, and has no repository but that etcd's own. Only a contradiction is refused.
func TestEtcdIsObeyedOrRefused(t *testing.T) {
	root := kubesprayWithEvents(t)
	for _, c := range []struct {
		clusters  string
		hasEvents bool
	}{
		{"[{endpoints: ['http://127.0.0.1:2379']}]", false},
		{"[{endpoints: ['127.0.0.1:2379']}]", false},
		{"[{endpoints: ['http://192.0.2.2:2379']}]", false},
		{"[{endpoints: ['http://balancer.invalid:12379']}]", false},
		{"[{name: main, endpoints: ['http://127.0.0.1:2379']}, {name: events, endpoints: ['http://127.0.0.1:2383']}]", true},
		{"[{name: events, endpoints: ['http://192.0.2.2:2383']}, {name: main, endpoints: ['http://192.0.2.2:2379']}]", true},
		{"[{name: main}, {name: events, secondary: etcd-events}]", true},
	} {
		path := write(t, small+"clusters: "+c.clusters+"\n")
		repository := map[string]string{"etcd": "main"}
		if c.hasEvents {
			repository["etcd-events"] = "events"
		}
		for _, s := range allSelections() {
			port, own := clientPorts[s.etcd], repository[s.etcd]
			contradicts := s.cluster != "" && s.cluster != own || s.flagPort != 0 && s.flagPort != port
			cl, err := s.resolve(root, path)
			if (err != nil) != contradicts {
				t.Errorf("%s, %+v: got the error %v, want one: %t", c.clusters, s, err, contradicts)
			}
			if err != nil {
				continue
			}
			url := cl.Endpoints[0]
			if !strings.HasSuffix(url, fmt.Sprint(port)) {
				t.Errorf("%s, %+v: got %s, want port %d", c.clusters, s, url, port)
			}
			got := cl.Name
			if cl.config.Store == "" {
				got = ""
			}
			if got != own {
				t.Errorf("%s, %+v: got the repository %q, want %q", c.clusters, s, got, own)
			}
		}
	}
}

func TestSelectedRepository(t *testing.T) {
	const clusters = "clusters: [{name: prod, endpoints: ['http://127.0.0.1:2379']}]\n"
	oneCluster := machineWith(t, map[string]string{
		"etcd":   unitOf(2379, 2380, "a=http://192.0.2.1:2380"),
		"etcd-b": unitOf(2383, 2382, "a=http://192.0.2.1:2380,b=http://192.0.2.1:2382"),
	})
	for name, c := range map[string]struct{ root, etcd, store, want string }{
		"the configured store, passed": {kubesprayWithEvents(t), "etcd-events", "/first", "prod-etcd-events"},
		"another store":                {kubesprayWithEvents(t), "etcd-events", "/other", "prod"},
		"a second member":              {oneCluster, "etcd-b", "", "prod"},
		"a machine without etcd":       {t.TempDir(), "etcd", "", "prod"},
		"a misspelt name":              {kubesprayWithEvents(t), "etcd-evnts", "", "refused"},
	} {
		o := Options{
			Path: write(t, "store: /first\n"+clusters), Root: c.root, LookupEnv: noEnv, Etcd: c.etcd, NoEtcd: true,
		}
		if c.store != "" {
			o.Flags = []Flag{{"--store", "store", c.store}}
		}
		got := "refused"
		cfg, err := Resolve(o)
		if err == nil && cfg.Store != "" {
			got = cfg.Clusters[0].Name
		}
		if got != c.want {
			t.Errorf("%s: got %s (%v), want %s", name, got, err, c.want)
		}
	}
}

// TestUndecided: a card with one cluster does not say which etcd that is.
func TestUndecided(t *testing.T) {
	root := kubesprayWithEvents(t)
	for _, c := range []struct {
		backedUp, etcd string
		hasStore       bool
	}{{"", "etcd-events", true}, {"etcd", "etcd-events", false}, {"etcd", "etcd", true}} {
		cfg, err := Resolve(Options{
			Path: write(t, "store: /first\n"), Root: root, LookupEnv: noEnv, Etcd: c.etcd, BackedUp: c.backedUp,
		})
		if err != nil {
			t.Fatal(err)
		}
		undecided := cfg.IsUndecided(host.Detect(root))
		if (cfg.Store != "") != c.hasStore || undecided != (c.backedUp == "") {
			t.Errorf("%+v: got the store %q; undecided: %t", c, cfg.Store, undecided)
		}
	}
	cfg, err := Resolve(Options{
		Root: root, LookupEnv: noEnv, Etcd: "etcd-events", BackedUp: "etcd", Flags: []Flag{{"--store", "store", "/first"}},
	})
	if err != nil || cfg.Selected() != "etcd-events" {
		t.Errorf("without a file: got %+v, %v; want a repository of its own", cfg, err)
	}
}

// TestSecondaries: the first cluster is the default, also on an empty machine that has only the card.
func TestSecondaries(t *testing.T) {
	const card = "clusters: [{name: prod}, {name: events, secondary: etcd-events}]\n"
	for _, root := range []string{t.TempDir(), kubesprayWithEvents(t)} {
		cl, err := selection{}.resolve(root, write(t, small+card))
		if err != nil || cl.Name != "prod" || cl.Endpoints[0] != "http://127.0.0.1:2379" {
			t.Errorf("got %+v, %v; want prod at the default port", cl, err)
		}
	}
	cfg, err := Resolve(Options{
		Path: write(t, small+card), Root: t.TempDir(), LookupEnv: noEnv,
		Etcd: "etcd-events", EmptyMachine: true,
	})
	if err != nil || cfg.Selected() != "events" {
		t.Errorf("--etcd on an empty machine: got %+v, %v; want the secondary", cfg, err)
	}
	for _, clusters := range []string{
		"[{name: a, secondary: etcd}]",
		"[{name: a}, {name: b, secondary: etcd-events}, {name: c, endpoints: ['http://c.invalid:1']}]",
	} {
		_, err := selection{}.resolve(t.TempDir(), write(t, small+"clusters: "+clusters+"\n"))
		if err == nil || !strings.Contains(err.Error(), ".secondary") {
			t.Errorf("%s: got %v, want an error about that field", clusters, err)
		}
	}
}
