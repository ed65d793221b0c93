package health

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/probe"
)

// TestForwardedPort reaches one member of three, whose metrics have a listener of their own. The advertised
// client URLs lead nowhere, as from a laptop.
func TestForwardedPort(t *testing.T) {
	slow(t)
	t.Parallel()
	var clients, metrics, peers, initial []string
	for i := range 3 {
		clients, metrics = append(clients, "http://"+lab.FreeAddr(t)), append(metrics, "http://"+lab.FreeAddr(t))
		peers = append(peers, "http://"+lab.FreeAddr(t))
		initial = append(initial, fmt.Sprintf("m%d=%s", i+1, peers[i]))
	}
	var members []*lab.Process
	for i := range 3 {
		p := etcdAt(t, fmt.Sprint("m", i+1), "--listen-client-urls", clients[i], "--listen-peer-urls", peers[i],
			"--advertise-client-urls", fmt.Sprintf("http://127.0.0.%d:1", i+2), "--listen-metrics-urls", metrics[i],
			"--listen-client-http-urls", "http://"+lab.FreeAddr(t), "--initial-advertise-peer-urls", peers[i],
			"--initial-cluster", strings.Join(initial, ","))
		t.Cleanup(p.Kill)
		members = append(members, p)
	}
	// The first listener is another member's, and must not count.
	a := probe.Access{Endpoints: clients[:1], Local: func() []probe.Local {
		return []probe.Local{{ClientURLs: clients[:1], WebURLs: []string{metrics[1], metrics[0]}}}
	}}
	awaits := func(what string, is func(Report) bool) {
		t.Helper()
		lab.Eventually(t, time.Minute, what, func() error {
			v, err := probe.Look(t.Context(), a, probe.Options{Metrics: true, Listen: true, Hash: true})
			if err != nil || !v.Agreed().Quorum {
				return fmt.Errorf("no quorum: %v", err) //nolint:errorlint // it can be nil
			}
			got, m := Examine(Input{Now: time.Now(), View: v}), v.Answers[0].Metrics
			if destructive.MatchString(list(got.Findings)) || m != nil && m.Member != v.Answers[0].MemberID {
				t.Fatalf("got %s, and metrics %+v", list(got.Findings), m)
			}
			if m == nil || !is(got) {
				return fmt.Errorf("%s\nnot checked: %s", list(got.Findings), got.NotChecked())
			}
			return nil
		})
	}
	awaits("all is well", func(r Report) bool {
		return Worst(r.Findings) == Info && strings.HasPrefix(r.NotChecked(), "m2, m3 (no answer from here)")
	})
	members[2].Kill()
	awaits("m3 is missed", func(r Report) bool {
		return has(r.Findings, finding{Warning, "unreachable", "m3", "is down", ""})
	})
}

// TestV2Password hides keys of the v2 API from guests.
func TestV2Password(t *testing.T) {
	slow(t)
	t.Parallel()
	c := start(t, lab.EtcdOptions{Version: "3.5", UnsafeNoFsync: true, ExtraArgs: []string{"--enable-v2"}})
	for _, put := range [][2]string{
		{"keys/leader?value=a", ""},
		{"auth/users/root", `{"user":"root","password":"secret"}`},
		{"auth/enable", ""},
		{"auth/roles/guest", `{"role":"guest","revoke":{"kv":{"read":["/*"]}}}`},
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, c.Endpoint(0)+"/v2/"+put[0],
			strings.NewReader(put[1]))
		if err != nil {
			t.Fatal(err)
		}
		req.SetBasicAuth("root", "secret")
		resp, err := http.DefaultClient.Do(req)
		if err != nil || resp.Body.Close() != nil || resp.StatusCode > http.StatusCreated {
			t.Fatalf("%s: %v, %v", put[0], resp, err)
		}
	}
	finds(t, probe.Access{Endpoints: c.Endpoints()}, nil, finding{Warning, "v2-keys", "", "behind a password", ""})
}
