package tlscmd

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/fail"
)

// TestIssueComparesClocks refuses because of an endpoint's Date header.
func TestIssueComparesClocks(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Date", time.Now().Add(2*time.Minute).UTC().Format(http.TimeFormat))
	}))
	defer s.Close()
	dir := t.TempDir()
	var said strings.Builder
	if run(t, &said, &said, "tls", "init", "--no-encryption", dir) != fail.OK {
		t.Fatal(&said)
	}
	code := run(t, &said, &said, "tls", "issue", "--ca", dir, "--endpoints", s.URL, "--client", "a",
		"--out", filepath.Join(dir, "out"))
	if code != fail.Unsafe || !strings.Contains(said.String(), "clocks differ") {
		t.Errorf("exit %d: %s", code, &said)
	}
}
