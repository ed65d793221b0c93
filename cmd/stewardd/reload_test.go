package main

import (
	"errors"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// TestReload checks that SIGHUP applies a valid config and keeps the old one if the new one is invalid in any
// way, and that systemd is notified in both cases.
func TestReload(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	socket, received := notifySocket(t)
	d := r.prepare(settings{name: "a", schedule: yearly})
	d.run("NOTIFY_SOCKET=" + socket)
	// an empty repository: the last tick is caught up
	d.awaitMetric(30*time.Second, "steward_repository_backups", is(1))

	good, err := os.ReadFile(d.config)
	if err != nil {
		t.Fatal(err)
	}
	for name, bad := range map[string]func(){
		"unknown field":   func() { r.write("a.yaml", string(good)+"\nextra: 1\n", 0o600) },
		"others may read": func() { r.write("a.yaml", string(good), 0o644) },
		"missing":         func() { _ = os.Remove(d.config) },
		"no such key file": func() {
			r.write("a.yaml", strings.Replace(string(good), "/secret}", "/nothing}", 1), 0o600)
		},
		"a store that never opens": func() {
			r.write("a.yaml", strings.Replace(string(good), "\ns3:", "?x=1\ns3:", 1), 0o600)
		},
		"no such bucket": func() {
			r.write("a.yaml", strings.Replace(string(good), "store: s3://",
				"store: s3://no-", 1), 0o600)
		},
		"no such server": func() {
			r.write("a.yaml", strings.Replace(string(good), r.s3.Endpoint, "https://"+lab.FreeAddr(t), 1),
				0o600)
		},
		"address in use": func() {
			r.write("a.yaml", strings.Replace(string(good), d.settings.listen,
				strings.TrimPrefix(r.s3.Endpoint, "https://"), 1), 0o600)
		},
		"not a certificate": func() {
			r.write("a.yaml", strings.Replace(string(good), "cert: "+r.etcd.Pair.Cert,
				"cert: "+r.etcd.Pair.Key, 1), 0o600)
		},
	} {
		bad()
		d.reload(0)
		if v, ok := d.metric("steward_repository_backups"); !ok || v != 1 {
			t.Errorf("%s: the old config is not in use", name)
		}
		d.awaitReady(5*time.Second, http.StatusServiceUnavailable, "config: the file on disk is invalid")
	}
	d.awaitLog(5*time.Second, `config not reloaded.*a.yaml:[0-9]+: unknown field`)

	// A valid one, with another schedule, address and log format.
	s := d.settings
	s.listen, s.schedule = lab.FreeAddr(t), "@every 2s"
	r.config(s)
	r.write("a.yaml", strings.Replace(readFile(t, d.config), "level: debug, format: text",
		"level: info, format: json", 1), 0o600)
	old := d.url
	if err := d.Signal(syscall.SIGHUP); err != nil {
		t.Fatal(err)
	}
	d.url = "http://" + s.listen
	lab.Eventually(t, 10*time.Second, "the new address answers",
		func() error { _, _, err := d.get("/healthz"); return err })
	lab.Eventually(t, 10*time.Second, "the old address is closed", func() error {
		resp, err := http.Get(old + "/healthz")
		if err != nil {
			return nil //nolint:nilerr // as it should be
		}
		_ = resp.Body.Close()
		return errors.New("it still answers")
	})
	d.awaitMetric(30*time.Second, "steward_repository_backups", func(v float64) bool { return v >= 3 })
	d.awaitMetric(10*time.Second, "steward_config_reload_success", is(1))
	d.awaitLog(5*time.Second, `"msg":"backup done"`)
	s.schedule = yearly // with the other one, a backup that takes four seconds is too old
	r.config(s)
	d.reload(1)
	d.awaitReady(10*time.Second, http.StatusOK, "ok")
	got := received()
	if n := strings.Count(got, "RELOADING=1\nMONOTONIC_USEC="); n != 11 {
		t.Errorf("%d reloads were announced, want 11:\n%s", n, got)
	}
	if i, j := strings.LastIndex(got, "RELOADING=1"), strings.LastIndex(got, "READY=1"); j < i {
		t.Errorf("no READY=1 after the last reload:\n%s", got)
	}
	d.term()
}

// reload does what the unit does, and compares the exit code and the metric with the result.
func (d *stewardd) reload(result float64) {
	d.t.Helper()
	before, _ := d.metric("steward_config_reload_timestamp_seconds")
	cmd := exec.Command(forge.Must(os.Executable()), "--reload", strconv.Itoa(d.PID()))
	cmd.Env = append(os.Environ(), asDaemon+"=1", "STATE_DIRECTORY="+d.state)
	if out, err := cmd.CombinedOutput(); (err == nil) != (result == 1) {
		d.t.Errorf("the reload has ended with %v, want the result %v: %s", err, result, out)
	}
	d.awaitMetric(10*time.Second, "steward_config_reload_timestamp_seconds",
		func(v float64) bool { return v > before })
	if v, ok := d.metric("steward_config_reload_success"); !ok || v != result {
		d.t.Errorf("steward_config_reload_success is %v (exists: %t), want %v", v, ok, result)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// TestReloadInTheMiddle checks that an attempt that runs during a reload is completed with its old config,
// and that the tick is done once.
func TestReloadInTheMiddle(t *testing.T) {
	lab.System(t)
	r := newRig(t, lab.S3Options{})
	resume := r.etcd.Pause(t, 0)
	d := r.start(settings{name: "a", schedule: yearly, more: "  dial_timeout: 60s"})
	d.awaitLog(30*time.Second, `msg="taking a backup"`)
	d.reload(1)
	d.reload(1)
	resume()
	d.awaitMetric(60*time.Second, "steward_repository_backups", is(1))
	d.awaitLog(30*time.Second, `(another daemon does this tick|store reachable)`)
	d.term()
	if n := strings.Count(d.log(), "backup done"); n != 1 {
		t.Errorf("%d backups were taken", n)
	}
	if n := len(r.catalog("").Backups()); n != 1 {
		t.Errorf("%d backups of one tick", n)
	}
}

// TestReloadHandsOver checks that the recorder of the new config waits for the old one, and that no error is
// logged meanwhile.
func TestReloadHandsOver(t *testing.T) {
	r := newRig(t, lab.S3Options{})
	d := r.start(settings{name: "a", schedule: yearly, changes: "flush: 1h"})
	d.awaitMetric(30*time.Second, "steward_changes_state", is(1), "state=recording")
	d.awaitMetric(30*time.Second, "steward_repository_backups", is(1)) // no earlier revision can be restored
	first := r.put(20)
	last := first
	for range 3 {
		d.awaitMetric(30*time.Second, "steward_changes_received_revision",
			func(v float64) bool { return v >= float64(last) })
		d.reload(1)
		d.awaitMetric(30*time.Second, "steward_changes_state", is(1), "state=recording")
		last = r.put(20)
	}
	d.awaitMetric(30*time.Second, "steward_changes_received_revision",
		func(v float64) bool { return v >= float64(last) })
	d.term()
	r.mustHold("", first, last)
	if log := d.log(); strings.Contains(log, "not recorded") ||
		strings.Contains(log, "store capabilities unknown") {
		t.Errorf("a reload was logged as a failure:\n%s", log)
	}
}
