package daemon

import (
	"bytes"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/probe"
)

// TestHostileSeries checks that members with forged names and ambiguous certificates cannot make the scrape
// fail.
func TestHostileSeries(t *testing.T) {
	s := newState()
	v := wellView(time.Now())
	lies := []probe.Member{
		{ID: 1, Name: "m1"},
		{ID: 1, Name: "m1"},
		{ID: 1, Name: "m1"},
		{ID: 2, Name: "m1"},
		{ID: 3, Name: "0000000000000002"},
	}
	for i := range v.Answers {
		v.Answers[i].Members = lies
		v.Answers[i].Certificates = append(v.Answers[i].Certificates, alike(t)...)
	}
	s.cluster("main").keepHealth(true).recordSurvey(v, nil, nil)
	if _, err := s.registry().Gather(); err != nil {
		t.Error(err)
	}
}

// alike returns two certificates with the same name, whose fingerprints begin with the same four bytes.
func alike(t *testing.T) []*x509.Certificate {
	t.Helper()
	seen := map[[4]byte]*x509.Certificate{}
	for i := range 1 << 20 {
		c := &x509.Certificate{Raw: fmt.Append(nil, i), NotAfter: time.Unix(int64(i), 0)}
		sum := sha256.Sum256(c.Raw)
		if other := seen[[4]byte(sum[:4])]; other != nil {
			return []*x509.Certificate{other, c}
		}
		seen[[4]byte(sum[:4])] = c
	}
	t.Fatal("none found")
	return nil
}

// TestSlowReader checks that a client that does not read the status page blocks neither surveys nor metrics.
func TestSlowReader(t *testing.T) {
	s := newState()
	h := s.cluster("main").keepHealth(true)
	h.recordSurvey(wellView(time.Now()), nil, nil)
	w := &stuck{
		ResponseRecorder: httptest.NewRecorder(), reached: make(chan struct{}),
		goOn: make(chan struct{}),
	}
	written, looked := make(chan struct{}), make(chan struct{})
	go func() { defer close(written); s.statusPage(w, nil) }()
	<-w.reached
	go func() { defer close(looked); h.recordSurvey(wellView(time.Now()), nil, nil) }()
	select {
	case <-looked:
	case <-time.After(10 * time.Second):
		t.Error("a survey waits for the reader of the page")
	}
	close(w.goOn)
	<-written
	<-looked
}

// stuck blocks at the first line about the members.
type stuck struct {
	*httptest.ResponseRecorder
	reached, goOn chan struct{}
	once          sync.Once
}

func (s *stuck) Write(b []byte) (int, error) {
	if bytes.Contains(b, []byte("members")) {
		s.once.Do(func() { close(s.reached); <-s.goOn })
	}
	return s.ResponseRecorder.Write(b)
}

// TestStatusPage checks that the page shows members, findings and the state of backups, without control
// characters from foreign text.
func TestStatusPage(t *testing.T) {
	s := newState()
	s.setReload(true)
	c := s.cluster("main")
	c.storeAnswered(heldSince(time.Now()))
	page := func() string {
		w := httptest.NewRecorder()
		s.statusPage(w, nil)
		return w.Body.String()
	}
	if got := page(); !strings.Contains(got, "cluster main\nbackups: can be relied on\n") ||
		strings.Contains(got, "members") {
		t.Errorf("not watched: %s", got)
	}
	h := c.keepHealth(true)
	if got := page(); !strings.Contains(got, "members: no survey yet") {
		t.Errorf("before the first survey: %s", got)
	}
	v := wellView(time.Now())
	v.Answers[2].Err = errors.New("silent")
	h.recordSurvey(v, []health.Finding{{
		Kind: "unreachable", Severity: health.Warning, Member: "m3\x1b[31m",
		Text: "it does not answer", Evidence: "silent", Next: hint.Plain("steward health"),
	}}, nil)
	got := page()
	for _, want := range []string{
		"3 voters, 2 up", "not compared yet", "m3", "not responding",
		"warning: m3", "evidence: silent", "next: steward health",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	if strings.Contains(got, "\x1b") {
		t.Errorf("control characters: %q", got)
	}
}
