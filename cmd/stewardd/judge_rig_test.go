package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"etcd-steward/backup/repo"
	"etcd-steward/cmd/internal/config"
	"etcd-steward/cmd/internal/daemon/status"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/internal/health/checkup"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/monitoring"
)

// A site is a master on which steward and stewardd share a configuration and a key.
type site struct {
	*rig
	fault
	hook   *webhook
	daemon *stewardd

	listen, schedule, verify, prune string
	records                         bool
	pins                            string // of trust.hosts
}

func newSite(t *testing.T, s3 *lab.S3, f fault) *site {
	id, err := age.GenerateX25519Identity()
	etcd := lab.StartEtcd(t, lab.EtcdOptions{Members: f.members, UnsafeNoFsync: true})
	s := &site{
		rig: &rig{t: t, etcd: etcd, s3: s3, identity: id, dir: t.TempDir(), cli: etcd.Client(t)}, fault: f,
		hook: newWebhook(t), listen: lab.FreeAddr(t), schedule: yearly, verify: "never", prune: "never",
	}
	s.must(err)
	s.must(os.Mkdir(filepath.Join(s.dir, "store"), 0o700))
	s.write("access", s3.Access, 0o600)
	s.write("secret", s3.Secret, 0o600)
	s.write("urls", "generic+"+s.hook.URL, 0o600)
	for range 3 {
		s.put()
		s.steward(0, "backup create")
	}
	s.steward(0, "backup verify --all")
	return s
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) put() (revision int64) {
	r, err := s.cli.Put(s.t.Context(), "a", "b")
	s.must(err)
	return r.Header.Revision
}

func (s *site) newest() repo.Entry {
	e, _ := s.catalog(s.name).Newest()
	return e
}

func (s *site) configFile() string {
	store := fmt.Sprintf(`store: s3://%s/%s
s3: {endpoint: %q, ca_file: %s, access_key_id_file: DIR/access, secret_access_key_file: DIR/secret}`,
		s.s3.Bucket, s.name, s.s3.Endpoint, s.s3.CA.File)
	if s.onDisk {
		store = "store: file://DIR/store"
	}
	hosts := ""
	if s.pins != "" {
		hosts = ", hosts: [" + s.pins + "]"
	}
	return s.write("steward.yaml", strings.ReplaceAll(fmt.Sprintf(`%s
encryption: {recipients: [%s]}
trust: {key_file: DIR/key%s}
notify: {after: 1s, urls_file: DIR/urls}
listen: %q
clusters:
- name: main
  endpoints: [%q]
  snapshot: {schedule: %q, spool: DIR/spool, jitter: 0s}
  verify: {schedule: %q}
  prune: {schedule: %q}
  changes: {enabled: %t, flush: 1s}
  health: {enabled: true, interval: 1s}`,
		store, s.identity.Recipient(), hosts, s.listen, s.etcd.Endpoint(0), s.schedule, s.verify, s.prune,
		s.records),
		"DIR", s.dir), 0o600)
}

// signedRepo opens the repository with the master's key.
func (s *site) signedRepo() *repo.Repo {
	cfg, err := config.Resolve(config.Options{Path: s.configFile(), NoEtcd: true})
	s.must(err)
	policy, err := cfg.TrustPolicy()
	s.must(err)
	return s.repo(s.name).Trusting(policy)
}

func (s *site) startDaemon() {
	s.daemon = &stewardd{
		t: s.t, settings: settings{name: s.name}, config: s.configFile(), url: "http://" + s.listen,
		spool: filepath.Join(s.dir, "spool"), state: filepath.Join(s.dir, "state"),
	}
	s.daemon.run()
}

// steward runs a command that must exit with a code, and returns its output.
func (s *site) steward(code int, args string) string {
	s.t.Helper()
	stdout, _ := s.outputs(code, args)
	return stdout
}

// screen is steward, followed by the standard error.
func (s *site) screen(code int, args string) string {
	s.t.Helper()
	stdout, stderr := s.outputs(code, args)
	return stdout + stderr
}

func (s *site) outputs(code int, args string) (string, string) {
	s.t.Helper()
	program := lab.Built("steward")
	if _, err := os.Stat(program); err != nil {
		lab.Unavailable(s.t, "steward is not built", "make build")
	}
	var stderr bytes.Buffer
	cmd := exec.Command(program, append(strings.Fields(args), "--config", s.configFile())...)
	cmd.Env = append(os.Environ(), "STEWARD_STATE="+s.dir+"/cli", "STATE_DIRECTORY="+s.dir+"/state")
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if cmd.ProcessState.ExitCode() != code {
		s.t.Fatalf("steward %s: %v, want exit code %d\n%s%s", args, err, code, out, &stderr)
	}
	return string(out), stderr.String()
}

// compare returns an error unless the findings about backups are those of the fault. A failing job is left
// out: it is the daemon that has found the damage.
func (s *site) compare(where string, found []health.Finding) error {
	var all []string
	for _, f := range found {
		if f.Kind.OfBackups() && f.Kind != "job-failing" {
			all = append(all, fmt.Sprint(f.Severity, " ", f.Kind))
		}
	}
	if slices.Sort(all); strings.Join(all, ", ") != s.findings {
		return fmt.Errorf("%s: got %q, want %q\n%+v", where, all, s.findings, found)
	}
	return nil
}

var findingSeries = regexp.MustCompile(`(?m)^steward_health_findings\{.*kind="(.*)",severity="(.*)"\} [1-9]`)

// checkDaemon checks /readyz, /status.json, the page, the log and the metrics.
func (s *site) checkDaemon() {
	d, code := s.daemon, http.StatusOK
	if s.notReady != "" {
		code = http.StatusServiceUnavailable
	}
	d.awaitReady(time.Minute, code, s.notReady)
	var doc status.Document
	lab.Eventually(s.t, time.Minute, "the daemon has the findings", func() error {
		_, body, err := d.get(status.Path)
		s.must(err)
		doc = status.Document{}
		s.must(json.Unmarshal([]byte(body), &doc))
		return s.compare(status.Path, doc.Clusters[0].Findings)
	})
	shown := append([]string{"main " + s.verdict}, s.page...)
	for _, f := range doc.Clusters[0].Findings {
		shown = append(shown, fmt.Sprint(f.Severity, " ", f.Text))
		if f.Severity > health.Info && s.state != "" {
			d.awaitLog(time.Minute, fmt.Sprintf(`"finding reported".* finding=%s severity=%s`, f.Kind, f.Severity))
		}
	}
	d.awaitPage(s.name, shown...)

	_, metrics, err := d.get("/metrics")
	s.must(err)
	var counted []health.Finding
	for _, m := range findingSeries.FindAllStringSubmatch(metrics, -1) {
		f := health.Finding{Kind: health.Kind(m[1])}
		s.must(f.Severity.UnmarshalText([]byte(m[2])))
		counted = append(counted, f)
	}
	s.must(s.compare("/metrics", counted))
	if s.state == "" {
		return
	}
	ok, _ := d.metric("steward_verified_ok")
	revision, _ := d.metric("steward_verified_revision")
	if (ok == 0) != strings.Contains(s.findings, "verify-failed") || revision != 4 {
		s.t.Errorf("steward_verified_ok is %v at revision %v; the newest verified backup has 4", ok, revision)
	}
}

// answer is the part that the JSON of health and backup list shares with a row of fleet.
type answer struct{ Findings []health.Finding }

// checkCommands checks health, backup list and fleet. The last two fail without a store.
func (s *site) checkCommands() {
	var fromHealth, fromList answer
	s.must(json.Unmarshal([]byte(s.steward(s.exit, "health --timeout 1m -o json")), &fromHealth))
	s.must(s.compare("health", fromHealth.Findings))
	if s.state == "" {
		s.steward(1, "backup list")
		s.steward(1, "fleet")
		return
	}
	s.must(json.Unmarshal([]byte(s.steward(0, "backup list -o json")), &fromList))
	s.must(s.compare("backup list", fromList.Findings))

	host, err := os.Hostname()
	s.must(err)
	dir := filepath.Join(s.s3.Dir, s.s3.Bucket, s.name)
	if s.onDisk {
		dir = filepath.Join(s.dir, "store")
	}
	lab.Eventually(s.t, time.Minute, "the daemon has published its findings", func() error {
		_, err := os.Stat(filepath.Join(dir, "main/coordination/findings", host+".json"))
		return err
	})
	var rows struct {
		Clusters []struct {
			answer
			State checkup.FleetState
		}
	}
	s.must(json.Unmarshal([]byte(s.steward(s.exit, "fleet -o json")), &rows))
	row := rows.Clusters[0]
	if s.must(s.compare("fleet", row.Findings)); row.State != s.state {
		s.t.Errorf("fleet: %s, want %s", row.State, s.state)
	}
}

func (s *site) followRemedy() {
	want := "steward " + s.remedy + " --config " + s.configFile() + "\n"
	if out := s.steward(s.exit, "health --timeout 1m -o wide"); !strings.Contains(out, want) {
		s.t.Errorf("health does not advise %s:\n%s", s.remedy, out)
	}
	s.steward(0, s.remedy)
	s.steward(0, "health --timeout 1m")
}

// checkAlerts lets promtool run the rules for 20 minutes in which the daemon's metrics stay as they are.
func (s *site) checkAlerts() {
	_, metrics, err := s.daemon.get("/metrics")
	s.must(err)
	var series, firing []string
	for _, m := range regexp.MustCompile(`(?m)^(steward_.*) (\S+)$`).FindAllStringSubmatch(metrics, -1) {
		if !strings.Contains(m[1], "steward_health_voters") { // or the members' data would be overdue for comparison
			series = append(series, fmt.Sprintf("{series: %q, values: %q}", m[1], strings.Repeat(m[2]+" ", 21)))
		}
	}
	for name := range strings.FieldsSeq(strings.ReplaceAll(s.alerts, ",", "")) {
		firing = append(firing, fmt.Sprintf(`{labels: '{alertname=%q}', value: 1}`, name))
	}
	file := s.write("rules.yaml", fmt.Sprintf(`rule_files: [%q]
tests:
- interval: 1m
  input_series: [%s]
  promql_expr_test:
  - {expr: 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 20m, exp_samples: [%s]}`,
		monitoring.Path("alerts.yaml"), strings.Join(series, ", "), strings.Join(firing, ", ")), 0o600)
	out, err := exec.Command(monitoring.Program(s.t, "promtool"), "test", "rules", file).CombinedOutput()
	if err != nil {
		s.t.Errorf("alerts: %v\n%s", err, out)
	}
}

var announced = regexp.MustCompile(`(?m)^((?:CRITICAL|WARNING) (\S+)).* since `)

// checkMessages checks what is announced about the backups. To show that nothing is, it causes a later
// problem.
func (s *site) checkMessages() {
	if s.message == "" {
		for i := range s.etcd.Members {
			s.etcd.Kill(i)
		}
	}
	s.hook.await(s.t, or(s.message, "CRITICAL no-answer"))
	for _, m := range announced.FindAllStringSubmatch(s.hook.text(), -1) {
		if health.Kind(m[2]).OfBackups() && m[1] != s.message {
			s.t.Errorf("announced: %s", s.hook.text())
		}
	}
}
