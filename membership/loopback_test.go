package membership

import (
	"slices"
	"strings"
	"testing"

	"etcd-steward/internal/fail"
)

// TestGrowFromLocalhost: the addition was planned, and the new machine then asked itself for the cluster.
func TestGrowFromLocalhost(t *testing.T) {
	const update = "steward member update m0 http://ADDRESS:2380 --client-url http://ADDRESS:2379"
	for _, name := range []string{"localhost", "127.0.0.1", "[::1]"} {
		v := shape{members: 1, up: 1, version: "3.4.23"}.view()
		m := &v.Answers[0].Members[0]
		m.PeerURLs, m.ClientURLs = []string{"http://" + name + ":2380"}, []string{"http://" + name + ":2379"}
		_, err := Origin{View: v}.Add(Newcomer{Name: "m1", PeerURL: "http://10.0.0.2:2380"})
		if fail.ExitCode(err) != fail.Unsafe || !strings.HasSuffix(fail.AdviceOf(err).String(), update) {
			t.Errorf("%s: %v, hint %q", name, err, fail.AdviceOf(err).String())
		}
		if _, err := (Origin{View: v}).Add(Newcomer{Name: "m1", PeerURL: "http://127.0.0.1:2480"}); err != nil {
			t.Errorf("%s: a second member on the same machine: %v", name, err)
		}
		want := []string{update, "steward member add m1 http://ADDRESS:2380"}
		if got := commandsIn(Advise(v, Place{}, 0).Grow().String()); !slices.Equal(got, want) {
			t.Errorf("%s: the advice is %q, want %q", name, got, want)
		}
	}
}
