package main

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

const urlSecret = "s3cr3t-t0ken"

// webhook records the requests that it gets.
type webhook struct {
	*httptest.Server
	mu       sync.Mutex
	requests []string
}

func newWebhook(t *testing.T) *webhook {
	w := &webhook{}
	w.Server = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.mu.Lock()
		defer w.mu.Unlock()
		w.requests = append(w.requests, r.Method+" "+r.URL.Path+" "+string(body))
	}))
	t.Cleanup(w.Close)
	return w
}

func (w *webhook) text() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return strings.Join(w.requests, "\n")
}

func (w *webhook) await(t *testing.T, part string) {
	t.Helper()
	lab.Eventually(t, time.Minute, "a request with "+part, func() error {
		if !strings.Contains(w.text(), part) {
			return fmt.Errorf("got:\n%s", w.text())
		}
		return nil
	})
}

// TestNotify kills etcd and starts it again. In between, the daemon is reloaded and restarted. Of its three
// URLs one works, one refuses connections, and one is invalid.
func TestNotify(t *testing.T) {
	r, hook := newRig(t, lab.S3Options{}), newWebhook(t)
	r.write("notify-urls", fmt.Sprintf("generic+%s/%s\ngeneric+http://127.0.0.1:1/%[2]s\nslack://%[2]s",
		hook.URL, urlSecret), 0o600)
	r.write("ping-url", hook.URL+"/ping-"+urlSecret, 0o600)
	credentials := "CREDENTIALS_DIRECTORY=" + r.dir
	d := r.prepare(settings{
		name: "a", schedule: yearly, top: "notify: {after: 1s}", more: "  health: {interval: 1s}",
	})
	d.run(credentials)
	hook.await(t, "GET /ping-"+urlSecret)
	if n := len(r.catalog("").Backups()); n != 1 {
		t.Errorf("%d backups at the time of the ping", n)
	}
	d.awaitLog(time.Minute, `URL not usable.*line 3: not a valid URL for slack`)
	d.awaitMetric(time.Minute, "steward_notify_ok", is(1), "channel=ping")
	d.awaitMetric(time.Minute, "steward_notify_ok", is(0), "channel=notify")

	r.etcd.Kill(0)
	hook.await(t, "CRITICAL no-answer since")
	d.awaitLog(time.Minute, `notification not delivered.*line 2 \(generic\).*connection refused`)
	if err := d.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	d.awaitLog(time.Minute, "config reloaded")
	shown := ""
	for _, page := range []string{"/", "/status", "/status.json", "/metrics", "/readyz"} {
		_, body, _ := d.get(page)
		shown += body
	}
	d.term()
	shown += d.log()

	d.run(credentials)
	d.awaitMetric(time.Minute, "steward_health_quorum", is(0))
	r.etcd.Restart(t, 0)
	hook.await(t, "RESOLVED no-answer at")
	d.term()
	if n := strings.Count(hook.text(), "CRITICAL no-answer since"); n != 1 {
		t.Errorf("announced %d times:\n%s", n, hook.text())
	}
	ledger, err := r.repo("").Documents().Read(t.Context(), "coordination/notified.json")
	if err != nil || !bytes.Contains(ledger, []byte("no-answer")) {
		t.Errorf("ledger: %v: %s", err, ledger)
	}
	shown += d.log() + string(ledger) + readFile(t, filepath.Join(d.state, "notify", "main.json"))
	if strings.Contains(shown, urlSecret) {
		t.Errorf("a URL is shown:\n%s", shown)
	}
	t.Log(hook.text())
}

// TestPingHangs checks that backups continue while a ping hangs.
func TestPingHangs(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	pings, release := make(chan struct{}, 1000), make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, req *http.Request) {
		pings <- struct{}{}
		defer func() { <-pings }()
		select {
		case <-release:
		case <-req.Context().Done():
		}
	}))
	defer server.Close()
	defer close(release)
	d := r.start(settings{
		name: "a", schedule: "@every 2s", top: "notify: {after: 1s}",
		more: "  ping: {url_file: " + r.write("ping", server.URL, 0o600) + "}",
	})
	before := 0
	lab.Eventually(t, time.Minute, "three backups are taken while pings hang", func() error {
		done := strings.Count(d.log(), "backup done")
		if len(pings) == 0 {
			before = done
		}
		if done < before+3 {
			return fmt.Errorf("%d are", done-before)
		}
		return nil
	})
	d.Kill()
}

// TestNotifyCommands runs check-config and test-notify.
func TestNotifyCommands(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	t.Setenv("CACHE_DIRECTORY", t.TempDir())
	hook, dir := newWebhook(t), t.TempDir()
	config, urls := filepath.Join(dir, "steward.yaml"), filepath.Join(dir, "urls")
	text := fmt.Sprintf("store: %s\nencryption: {none: true}\nnotify: {urls_file: %s}\n", t.TempDir(), urls)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		command, url string
		code         fail.Code
		want         string
	}{
		{"check-config", "generic+" + hook.URL, fail.OK, "is valid"},
		{"check-config", hook.URL, fail.Usage, "line 1: a plain webhook needs a prefix: generic+http://"},
		{"test-notify", "generic+http://127.0.0.1:1", fail.Failed, "line 1 (generic): connection refused"},
		{"test-notify", "generic+" + hook.URL, fail.OK, "line 1 (generic): sent"},
	} {
		if err := os.WriteFile(urls, []byte(c.url+"/"+urlSecret), 0o600); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		err := app(&out, &out).RunContext(t.Context(), []string{"stewardd", c.command, "--config", config})
		got := fmt.Sprint(&out, err, fail.AdviceOf(err).String())
		if fail.ExitCode(err) != c.code || !strings.Contains(got, c.want) ||
			strings.Contains(got, urlSecret) {
			t.Errorf("%s with %s: exit code %d: %s", c.command, c.url, fail.ExitCode(err), got)
		}
	}
	if got := hook.text(); strings.Count(got, "POST") != 1 || !strings.Contains(got, "TEST from stewardd") {
		t.Errorf("the webhook got %q", got)
	}
}
