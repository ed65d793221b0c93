package main

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/integration/lab"
	"etcd-steward/internal/fail"
)

const (
	firstToken  = "first-0123456789"
	secondToken = "second-0123456789"
)

// copyPair writes a pair to NAME.crt and NAME.key of the rig.
func (r *rig) copyPair(name string, p lab.Pair) lab.Pair {
	return lab.Pair{
		Cert: r.write(name+".crt", readFile(r.t, p.Cert), 0o600),
		Key:  r.write(name+".key", readFile(r.t, p.Key), 0o600),
	}
}

// TestListenRefused checks which addresses are accepted with which protection.
func TestListenRefused(t *testing.T) {
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	t.Setenv("CACHE_DIRECTORY", t.TempDir())
	r, ca := &rig{t: t, dir: t.TempDir()}, lab.NewCA(t)
	p := ca.Issue(t, "server", time.Now().Add(lab.Valid))
	pair := "cert: " + p.Cert + ", key: " + p.Key
	token := "token_file: " + r.write("token", firstToken, 0o600)
	const exposed = "without both TLS and authentication"
	for _, c := range []struct {
		listen, block string
		code          fail.Code
		want          string
	}{
		{"localhost:1", "", fail.OK, ""},
		{"[::1]:1", "", fail.OK, ""},
		{"127.0.0.2:1", pair, fail.OK, ""},
		{":1", pair + ", " + token, fail.OK, ""},
		{":1", pair + ", client_ca: " + ca.File, fail.OK, ""},
		{":1", "", fail.OK, ""},
		{"0.0.0.0:1", "", fail.OK, ""},
		{":1", pair, fail.Unsafe, exposed},
		{"[::]:1", pair, fail.Unsafe, exposed},
		{"localhost.example.org:1", pair, fail.Unsafe, exposed},
		{"192.0.2.1:1", pair, fail.Unsafe, exposed},
		{":1", token, fail.Usage, "token_file: requires cert and key"},
		{":1", token + ", cert: " + p.Cert, fail.Usage, "cert and key must be set together"},
		{":1", token + ", cert: " + ca.File + ", key: " + p.Key, fail.Usage, "does not match"},
		{":1", pair + ", client_ca: " + p.Key, fail.Usage, "contains no PEM certificate"},
		{":1", pair + ", token_file: " + r.write("weak", "hunter2", 0o600), fail.Unsafe, "shorter than 16"},
		{":1", pair + ", token_file: " + r.write("open", firstToken, 0o644), fail.Unsafe, "others can read"},
	} {
		text := fmt.Sprintf("store: %s\nencryption: {none: true}\nlisten: '%s'\n"+
			"clusters: [{endpoints: ['http://127.0.0.1:1']}]\n", r.dir, c.listen)
		if c.block != "" {
			text += "listen_tls: {" + c.block + "}"
		}
		file := r.write("steward.yaml", text, 0o600)
		commands := [][]string{{"stewardd", "check-config", "--config", file}}
		if c.code != fail.OK {
			commands = append(commands, []string{"stewardd", "--config", file})
		}
		for _, args := range commands {
			var out bytes.Buffer
			if code := execute(args, io.Discard, &out); code != c.code ||
				!strings.Contains(out.String(), c.want) || strings.Contains(out.String(), "hunter2") {
				t.Fatalf("%v with %+v: exit code %d\n%s", args, c, code, &out)
			}
		}
	}
}

// scraper is a client of the pages that keeps its connection open.
type scraper struct {
	t      *testing.T
	url    string
	client *http.Client
}

func newScraper(t *testing.T, url string, conf *tls.Config) scraper {
	transport := &http.Transport{TLSClientConfig: conf}
	s := scraper{t, url, &http.Client{Timeout: time.Minute, Transport: transport}}
	t.Cleanup(s.client.CloseIdleConnections)
	return s
}

// expect checks whether the pages are served. It returns the name in the server's certificate.
func (s scraper) expect(served bool, token string) (name string) {
	s.t.Helper()
	for _, page := range []string{"/metrics", "/healthz", "/readyz", "/status", status.Path} {
		req, err := http.NewRequestWithContext(s.t.Context(), http.MethodGet, s.url+page, nil)
		if err != nil {
			s.t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+token)
		resp, err := s.client.Do(req)
		if err != nil && !served && req.URL.Scheme == "http" {
			continue // a TLS server can reset the connection
		} else if err != nil {
			s.t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, resp.Body)
		_ = resp.Body.Close()
		if refused := resp.StatusCode/100 == 4; refused == served {
			s.t.Fatalf("%s with the token %q: %s", req.URL, token, resp.Status)
		}
		if resp.TLS != nil {
			name = resp.TLS.PeerCertificates[0].Subject.CommonName
		}
	}
	return name
}

// TestListenTLS protects the pages of a running daemon, and then replaces each file.
func TestListenTLS(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly})
	plain := newScraper(t, d.url, nil)
	plain.expect(true, "")

	ca, clients, until := lab.NewCA(t), lab.NewCA(t), time.Now().Add(lab.Valid)
	own := r.copyPair("listen", ca.Issue(t, "first", time.Now().AddDate(0, 0, 29)))
	d.settings.top = fmt.Sprintf("listen_tls: {cert: %s, key: %s, token_file: %s, client_ca: %s}", own.Cert,
		own.Key, r.write("token", firstToken, 0o600), r.write("clients", readFile(t, clients.File), 0o600))
	r.config(d.settings)
	if err := d.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	d.awaitLog(time.Minute, "config reloaded")
	plain.expect(false, firstToken)
	d.awaitLog(time.Minute, `level=WARN.*expires in.*listen\.crt`)

	with := func(p lab.Pair) scraper {
		return newScraper(t, "https://"+d.settings.listen, lab.ClientTLS(t, ca, p))
	}
	bare, known, stranger := with(lab.Pair{}), with(clients.Issue(t, "known", until)), with(own)
	bare.expect(false, "")
	bare.expect(false, firstToken+"x")
	bare.expect(true, firstToken)
	known.expect(true, "")
	stranger.expect(false, "")
	with(clients.Issue(t, "expired", time.Now().Add(-time.Hour))).expect(false, "")
	lab.Eventually(t, time.Minute, "steward reads the status", func() error {
		if doc := status.Ask(t.Context(), d.settings.listen); doc.Cluster("main") == nil {
			return fmt.Errorf("got %+v", doc)
		}
		return nil
	})

	r.write("token", secondToken, 0o600)
	r.write("clients", readFile(t, ca.File), 0o600)
	bare.expect(false, firstToken)
	known.expect(false, "")
	stranger.expect(true, "")

	second := ca.Issue(t, "second", until)
	r.write("listen.crt", readFile(t, second.Cert), 0o600)
	between := with(lab.Pair{}).expect(true, secondToken)
	r.copyPair("listen", second)
	if after := with(lab.Pair{}).expect(true, secondToken); between != "first" || after != "second" {
		t.Errorf("served %q with half of the new pair, and %q with all of it", between, after)
	}
	r.write("token", "", 0o600)
	bare.expect(false, "")
	bare.expect(false, secondToken)
	if d.term(); strings.Contains(d.log(), firstToken) || strings.Contains(d.log(), secondToken) {
		t.Error("the log shows a token")
	}
}

// TestFollowsNewCA moves etcd to another CA. The recorder, the snapshots and the survey of a running daemon
// continue with the replaced files, without a reload.
func TestFollowsNewCA(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	r.etcd.CA.File = r.write("bundle", readFile(t, r.etcd.CA.File), 0o600)
	r.etcd.Pair = r.copyPair("client", r.etcd.Pair)
	d := r.start(settings{name: "a", schedule: "@every 3s", changes: quick, more: "  health: {interval: 1s}"})
	d.awaitRecorded(time.Minute, r.put(1))

	ca, until := lab.NewCA(t), time.Now().Add(lab.Valid)
	server := ca.Issue(t, "server", until)
	r.etcd.Kill(0)
	r.write("bundle", readFile(t, ca.File), 0o600)
	r.copyPair("client", ca.Issue(t, "client", until))
	r.etcd.CA = ca
	r.etcd.RestartWith(t, 0, "--cert-file", server.Cert, "--key-file", server.Key, "--trusted-ca-file",
		ca.File)
	r.etcd.WaitHealthy(t)
	r.cli = r.etcd.Client(t)
	restarted := time.Now()

	d.awaitMetric(time.Minute, "steward_last_success_timestamp_seconds",
		func(v float64) bool { return v > float64(restarted.Unix()+1) })
	d.awaitRecorded(time.Minute, r.put(3))
	lab.Eventually(t, time.Minute, "the survey reaches the member", func() error {
		c := status.Ask(t.Context(), d.settings.listen).Cluster("main")
		if c == nil || c.View == nil || c.View.At.Before(restarted) || c.View.Leader == "" {
			return fmt.Errorf("got %+v", c)
		}
		return nil
	})
}
