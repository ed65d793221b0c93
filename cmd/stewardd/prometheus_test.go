package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/monitoring"
	"etcd-steward/integration/repotest"
)

// prometheus is the address of a real Prometheus.
type prometheus string

// startPrometheus scrapes a daemon with the configuration of docs/monitoring/README.md.
func (r *rig) startPrometheus(program string, d *stewardd) prometheus {
	_, config, _ := strings.Cut(string(monitoring.Read(r.t, "README.md")), "```yaml\n")
	config, _, _ = strings.Cut(config, "```")
	config = strings.Replace(config, "127.0.0.1:7379", d.settings.listen, 1)
	for _, name := range []string{"alerts.yaml", "recording.yaml"} {
		r.write(name, string(monitoring.Read(r.t, name)), 0o600)
	}
	addr := lab.FreeAddr(r.t)
	lab.Start(r.t, "prometheus", exec.Command(program, "--web.listen-address", addr,
		"--storage.tsdb.path", filepath.Join(r.dir, "tsdb"), "--config.file",
		r.write("prometheus.yml", config+"global: {scrape_interval: 2s, evaluation_interval: 2s}", 0o600)))
	return prometheus(addr)
}

// call decodes the data of a response.
func (p prometheus) call(path string, data any) error {
	resp, err := (&http.Client{Timeout: time.Minute}).Get("http://" + string(p) + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.NewDecoder(resp.Body).Decode(&body); err != nil || body.Error == "" {
		return err
	}
	return errors.New(body.Error)
}

// checkPanel checks that a query returns numbers, with the labels of its legend.
func (p prometheus) checkPanel(q monitoring.Query) error {
	var data struct {
		Result []struct {
			Metric map[string]string
			Value  [2]any
		}
	}
	expr := strings.NewReplacer("$cluster", "main", "$__rate_interval", "5m").Replace(q.Expr)
	if err := p.call("query?query="+url.QueryEscape(expr), &data); err != nil {
		return err
	}
	if len(data.Result) == 0 {
		return errors.New("no data")
	}
	for _, series := range data.Result {
		if series.Value[1] == "NaN" {
			return errors.New("not a number")
		}
		for _, m := range regexp.MustCompile(`\{\{(\w+)\}\}`).FindAllStringSubmatch(q.LegendFormat, -1) {
			if series.Metric[m[1]] == "" {
				return fmt.Errorf("no label %s in %v", m[1], series.Metric)
			}
		}
	}
	return nil
}

// activeAlerts returns the summaries of pending and firing alerts by name, if all n rules were evaluated.
func (p prometheus) activeAlerts(n int) (map[string]string, error) {
	var data struct {
		Groups []struct {
			Rules []struct {
				Name, Health, LastError string
				Alerts                  []struct{ Annotations map[string]string }
			}
		}
	}
	if err := p.call("rules", &data); err != nil {
		return nil, err
	}
	active := map[string]string{}
	for _, g := range data.Groups {
		for _, r := range g.Rules {
			if n--; r.Health != "ok" {
				return nil, fmt.Errorf("%s is %s: %s", r.Name, r.Health, r.LastError)
			}
			for _, a := range r.Alerts {
				active[r.Name] = a.Annotations["summary"]
			}
		}
	}
	if n != 0 {
		return nil, fmt.Errorf("%d rules are not loaded", n)
	}
	return active, nil
}

// TestPrometheus runs every rule and every panel's query on the metrics of a real daemon: first while all is
// well, then without etcd.
func TestPrometheus(t *testing.T) {
	lab.System(t)
	program := monitoring.Program(t, "prometheus")
	r := newRig(t, lab.S3Options{})
	now := time.Now()
	drill := coord.Drill{
		At: now, Host: "lab", OK: true, Seconds: 2, RestoreSeconds: 1, Snapshot: object.NewSnapshotID(now),
	}
	signed := r.repo("").Trusting(repotest.NewHost(t, "lab").Policy())
	if err := signed.Marks().PutDrill(t.Context(), drill); err != nil {
		t.Fatal(err)
	}
	d := r.start(settings{
		name: "a", schedule: "*/5 * * * * *", verify: "*/5 * * * * *", changes: "flush: 1s",
		more: "  health: {interval: 1s}",
	})
	p, rules := r.startPrometheus(program, d), len(monitoring.Rules(t))
	const failures = "Failed jobs" // has no data until a job fails
	awaitPanels := func(selected func(title string) bool) {
		for _, q := range monitoring.Queries(t) {
			if selected(q.Panel) && q.RefID != monitoring.Firing { // TestRules lets their alerts fire
				lab.Eventually(t, time.Minute, q.Panel+": "+q.Expr, func() error { return p.checkPanel(q) })
			}
		}
	}
	stop := r.keepWriting()
	awaitPanels(func(title string) bool { return title != failures })
	stop()
	lab.Eventually(t, time.Minute, "no alert is active", func() error {
		active, err := p.activeAlerts(rules)
		for name, summary := range active {
			// The lab's certificates are short-lived, and a busy machine has gaps and failures of its own.
			if !regexp.MustCompile(`Certificate|Gap|JobFails|TooOld|Critical`).MatchString(name) {
				err = fmt.Errorf("%s: %s", name, summary)
			}
		}
		return err
	})

	r.etcd.Kill(0)
	lab.Eventually(t, time.Minute, "alerts are active", func() error {
		active, err := p.activeAlerts(rules)
		if err == nil && (active["EtcdQuorumLost"] != "main has no quorum: steward recover" ||
			!strings.HasPrefix(active["EtcdBackupTooOld"], "The newest backup of main is ")) {
			err = fmt.Errorf("active: %q", active)
		}
		return err
	})
	awaitPanels(func(title string) bool { return title == failures })
	d.Kill()
}

// keepWriting changes a key every second until stop is called or the test ends.
func (r *rig) keepWriting() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	go func() {
		for tick := time.Tick(time.Second); ctx.Err() == nil; <-tick {
			r.cli.Put(ctx, "tick", "")
		}
	}()
	return cancel
}
