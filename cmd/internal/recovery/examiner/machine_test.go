package examiner

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/internal/host"
)

// TestMovedMember has an etcd without a quorum, which answers only at its peer port.
func TestMovedMember(t *testing.T) {
	for listed, moved := range map[string]bool{"http://192.0.2.1:2380": true, "http://127.0.0.1:1": false} {
		peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Etcd-Cluster-ID", "c")
			fmt.Fprintf(w, `[{"id":2,"peerURLs":["http://192.0.2.2:2380"],"name":"m2"},
				{"id":1,"peerURLs":[%q],"name":"m1"}]`, listed)
		}))
		t.Cleanup(peer.Close)
		m := machineWith(t, "--name m1 --initial-advertise-peer-urls "+peer.URL)
		got := findMoved(t.Context(), m, &m.Etcds[0])
		switch {
		case (got != nil) != moved:
			t.Errorf("listed at %s: got %+v", listed, got)
		case moved && (!strings.Contains(got.Text, listed) || !strings.Contains(got.Text, peer.URL)):
			t.Errorf("%q does not name both addresses", got.Text)
		}
	}
}

func machineWith(t *testing.T, flags string) *host.Machine {
	t.Helper()
	root := t.TempDir()
	units := filepath.Join(root, "etc/systemd/system")
	err := os.MkdirAll(units, 0o755)
	if err == nil {
		err = os.WriteFile(units+"/etcd.service", []byte("[Service]\nExecStart=/usr/bin/etcd "+flags+"\n"), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	return host.Detect(root)
}
