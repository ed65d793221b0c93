package main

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
	if err := testApp().Run([]string{"steward", "tls", "init", "--no-encryption", dir}); err != nil {
		t.Fatal(err)
	}
	err := testApp().Run([]string{
		"steward", "tls", "issue", "--ca", dir, "--endpoints", s.URL, "--client", "a", "--out",
		filepath.Join(dir, "out"),
	})
	if fail.ExitCode(err) != fail.Unsafe || !strings.Contains(err.Error(), "clocks differ") {
		t.Errorf("got %v", err)
	}
}
