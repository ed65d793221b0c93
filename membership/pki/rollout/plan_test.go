package rollout

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/internal/fail"
	"etcd-steward/internal/plan"
	"etcd-steward/internal/probe"
	"etcd-steward/membership"
	"etcd-steward/membership/pki"
)

// healthy returns a cluster that its first member leads. The names are as long as those of a cloud.
func healthy(size int) membership.Origin {
	v := &probe.View{At: time.Now()}
	var members []probe.Member
	for id := range uint64(size) {
		url := fmt.Sprint("http://10.0.0.", id+1)
		members = append(members, probe.Member{
			ID: id + 1, Name: strings.Repeat("m", 35+int(id)*3),
			PeerURLs: []string{url + ":2380"}, ClientURLs: []string{url + ":2379"},
		})
	}
	for _, m := range members {
		v.Answers = append(v.Answers, probe.Answer{
			Endpoint: m.ClientURLs[0], ClusterID: 7, MemberID: m.ID, Version: "3.6.16", Leader: 1, Term: 2,
			Quorum: true, Members: members,
		})
	}
	return membership.Origin{View: v, Host: "laptop"}
}

func planFor(t *testing.T, o membership.Origin, kind string) (*plan.Plan, error) {
	t.Helper()
	ca, err := pki.NewAuthority("ca", "", time.Now(), 0)
	if err != nil {
		t.Fatal(err)
	}
	return New(o, kind, ca, Options{Signer: membership.Operator, APIServers: []string{"api1", "api2"}})
}

// In every plan of up to nine members, nothing else happens beside a step that restarts or swaps, each phase
// waits for the whole phase before it, and the leader restarts last.
func TestOrder(t *testing.T) {
	for kind, phases := range map[string][]string{
		Enable: {
			ActionSign, ActionPrepare, ActionServe, ActionSwitchClients, ActionSwitchPeers,
			ActionAwaitClients, ActionRequire, ActionVerify,
		},
		RotateLeaf: {ActionSign, ActionInstall, ActionVerify},
		RotateCA: {
			ActionSign, ActionTrust, ActionConfirmTrust, ActionInstall, ActionReconnect,
			ActionConfirmCertificates, ActionDistrust, ActionVerify,
		},
	} {
		for size := 1; size <= 9; size++ {
			p, err := planFor(t, healthy(size), kind)
			if err != nil {
				t.Fatalf("%s of %d: %v", kind, size, err)
			}
			checkBarriers(t, p, phases)
			checkLeaderLast(t, p, phases)
		}
	}
}

func checkBarriers(t *testing.T, p *plan.Plan, phases []string) {
	t.Helper()
	waits := map[[2]string]bool{}
	for _, s := range p.Order() {
		for _, before := range p.Before(s.Name) {
			for _, other := range p.Steps {
				if other.Name == before || waits[[2]string{before, other.Name}] {
					waits[[2]string{s.Name, other.Name}] = true
				}
			}
		}
	}
	concurrent := []string{ActionRequest, ActionPrepare, ActionInventory, ActionProbe, ActionVerify}
	for _, a := range p.Steps {
		alone := !slices.Contains(concurrent, a.Action)
		for _, b := range p.Steps {
			after, earlier := waits[[2]string{a.Name, b.Name}], slices.Index(phases, b.Action)
			if alone && a.Name != b.Name && !after && !waits[[2]string{b.Name, a.Name}] ||
				earlier >= 0 && earlier < slices.Index(phases, a.Action) && !after {
				t.Fatalf("%s can run beside or before %s", a.Name, b.Name)
			}
		}
		if a.Final != (a.Action == ActionRequire) {
			t.Errorf("%s: final is %t", a.Name, a.Final)
		}
	}
}

func checkLeaderLast(t *testing.T, p *plan.Plan, phases []string) {
	t.Helper()
	b, err := BasisOf(p)
	if err != nil {
		t.Fatal(err)
	}
	leader := membership.ID(1)
	for _, action := range phases {
		if !strings.Contains(actionTexts[action], "restart etcd") {
			continue
		}
		var round []membership.ID
		for _, s := range p.Order() {
			if m, ok := b.MemberOf(s.Party); ok && s.Action == action {
				round = append(round, m.ID)
			}
		}
		if len(round) != len(b.Members) || round[len(round)-1] != leader {
			t.Fatalf("%s restarts %v, and %v leads", action, round, leader)
		}
		leader = round[0]
	}
}

func TestMemberDownCannotBeForced(t *testing.T) {
	o := healthy(3)
	o.View.Answers, o.Force = o.View.Answers[:2], "in a hurry"
	if _, err := planFor(t, o, Enable); fail.ExitCode(err) != fail.Unsafe {
		t.Errorf("%v, want a refusal", err)
	}
}

func TestEtcdChanges(t *testing.T) {
	files := Settings{"cert-file": "/c", "trusted-ca-file": "/ca"}
	plain := Settings{
		"listen-client-urls": "http://[::1]:2379,unix://s:0", "advertise-client-urls": "http://a:2379",
		"listen-peer-urls": "http://0.0.0.0:2380", "initial-advertise-peer-urls": "http://a:2380",
		"initial-cluster": "a=http://a:2380", "peer-client-cert-auth": "true", "client-cert-auth": "true",
	}
	const mixed, only = "http://[::1]:2379,unix://s:0,https://[::1]:2379", "https://[::1]:2379,unix://s:0"
	for name, c := range map[string]struct {
		was   Settings
		shift int
		want  [3]Settings
	}{
		"one port": {plain, 0, [3]Settings{
			{"cert-file": "/c", "trusted-ca-file": "/ca", "listen-client-urls": mixed},
			{
				"advertise-client-urls": "https://a:2379", "listen-peer-urls": "https://0.0.0.0:2380",
				"initial-advertise-peer-urls": "https://a:2380",
			},
			{"listen-client-urls": only, "initial-cluster": "a=https://a:2380"},
		}},
		"second port": {plain, 4, [3]Settings{
			{
				"cert-file": "/c", "trusted-ca-file": "/ca", "listen-client-urls": mixed,
				"listen-peer-urls": "http://0.0.0.0:2380,https://0.0.0.0:2384",
			},
			{
				"advertise-client-urls":       "https://a:2379",
				"initial-advertise-peer-urls": "http://a:2380,https://a:2384",
			},
			{
				"listen-client-urls": only, "initial-cluster": "a=https://a:2384",
				"listen-peer-urls": "https://0.0.0.0:2384", "initial-advertise-peer-urls": "https://a:2384",
			},
		}},
		"auto-TLS": {Settings{"auto-tls": "true", "listen-client-urls": only}, 0, [3]Settings{
			{"auto-tls": "", "cert-file": "/c", "peer-client-cert-auth": "true"},
			{},
			{"trusted-ca-file": "/ca", "client-cert-auth": "true"},
		}},
	} {
		got := (&Basis{Options: Options{PeerPortShift: c.shift}}).EtcdChanges(c.was, files)
		steps := [3]Settings{got[ActionServe], got[ActionSwitchPeers], got[ActionRequire]}
		if diff := cmp.Diff(c.want, steps); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestAPIServerKeepsOtherClusters(t *testing.T) {
	b := &Basis{Members: []Member{{Endpoint: "http://a:2383"}}}
	got := APIServerChanges(Settings{
		"etcd-servers": "http://a:2379", "etcd-cafile": "/own",
		"etcd-servers-overrides": "/events#http://a:2383;http://b:2383,/leases#http://a:2385",
	}, Settings{"etcd-cafile": "/ca", "etcd-certfile": "/c"}, b.Serves)
	if diff := cmp.Diff(Settings{
		"etcd-certfile":          "/c",
		"etcd-servers-overrides": "/events#https://a:2383;https://b:2383,/leases#http://a:2385",
	}, got); diff != "" {
		t.Error(diff)
	}
}

// Only `tls enable` serves two schemes on one port, which old versions cannot.
func TestOldEtcdRefused(t *testing.T) {
	for version, refused := range map[string]bool{
		"3.4.23": true, "3.4.25": false, "3.5.7": true, "3.5.8": false, "3.6.0": false,
	} {
		o := healthy(3)
		for i := range o.View.Answers {
			o.View.Answers[i].Version = version
		}
		_, err := planFor(t, o, Enable)
		if (err != nil) != refused || refused && fail.ExitCode(err) != fail.Unsafe {
			t.Errorf("enable on %s: %v", version, err)
		}
		if _, err := planFor(t, o, RotateLeaf); err != nil {
			t.Errorf("rotate on %s: %v", version, err)
		}
	}
}
