package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/backup/coord"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/health"
	"etcd-steward/integration/lab"
	"etcd-steward/integration/machines"
	"etcd-steward/internal/fail"
)

// follower is an operator who follows the advice of `steward health` literally.
type follower struct {
	*lab.Cluster
	t         *testing.T
	dir       string
	store     string   // URL; "" if none is configured
	settings  []string // lines of the cluster in steward.yaml
	endpoints []string // in the operator's words; the first member's by default
	address   string   // replaces ADDRESS:2380; a free one by default
	wrong     string   // the member with the data of another history
	typed     []string // commands that changed the cluster
	done      map[string]bool
	kinds     []health.Kind // whose advice is followed first
	met       map[health.Kind]bool
	seen      []health.Finding // finds the finding that follow begins with
}

func newFollower(t *testing.T) *follower {
	t.Helper()
	f := &follower{t: t, dir: t.TempDir(), done: map[string]bool{}, met: map[health.Kind]bool{}}
	f.store = "file://" + f.path("store")
	f.settings = []string{"changes: {enabled: false}"}
	for _, dir := range []string{"store", "bin"} {
		if err := os.Mkdir(f.path(dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(machines.Program(t, "cmd/steward"), f.path("bin", "steward")); err != nil {
		t.Fatal(err)
	}
	return f
}

// start starts a cluster and stores a verified backup of it.
func (f *follower) start(o lab.EtcdOptions) {
	f.t.Helper()
	o.UnsafeNoFsync = true
	f.Cluster = lab.StartEtcd(f.t, withLog(o))
	f.backUp()
}

// startBare starts a cluster without a store, for cases that need no backup.
func (f *follower) startBare(o lab.EtcdOptions) {
	f.t.Helper()
	o.UnsafeNoFsync, f.store = true, ""
	f.Cluster = lab.StartEtcd(f.t, withLog(o))
}

// withLog sets etcd's default log level. The lab's leaves the log empty, which doctor does not clear.
func withLog(o lab.EtcdOptions) lab.EtcdOptions {
	o.ExtraArgs = append([]string{"--log-level=info"}, o.ExtraArgs...)
	return o
}

func (f *follower) backUp() {
	f.t.Helper()
	out, errs, code := f.run("steward backup create -o json")
	var m object.Manifest
	if err := json.Unmarshal([]byte(out), &m); err != nil || code != fail.OK {
		f.t.Fatalf("backup: exit %d, %v\n%s", code, err, errs)
	}
	check := coord.Verification{ID: m.ID, Level: coord.LevelDatabase, OK: true, At: time.Now(), Host: "here"}
	if err := f.repo().Marks().PutVerification(f.t.Context(), check); err != nil {
		f.t.Fatal(err)
	}
}

func (f *follower) path(names ...string) string {
	return filepath.Join(append([]string{f.dir}, names...)...)
}

// run executes a command line with additional arguments.
func (f *follower) run(command string, more ...string) (stdout, stderr string, code fail.Code) {
	f.t.Helper()
	f.seen = nil
	config := "listen: " + lab.NoListener + "\nencryption: {none: true}\nclusters:\n  - name: main\n"
	for _, line := range f.settings {
		config += "    " + line + "\n"
	}
	if f.store != "" {
		config += "store: " + f.store + "\n"
	}
	if err := os.WriteFile(f.path("steward.yaml"), []byte(config), 0o600); err != nil {
		f.t.Fatal(err)
	}
	endpoints := f.endpoints
	if endpoints == nil {
		endpoints = f.Endpoints()[:1]
	}
	cmd := exec.CommandContext(f.t.Context(), "sh", append([]string{"-c", command + ` "$@"`, "sh"},
		more...)...)
	cmd.Env = append(os.Environ(), "PATH="+f.path("bin")+":"+os.Getenv("PATH"), "HOME="+f.dir,
		"STEWARD_CONFIG="+f.path("steward.yaml"), "STATE_DIRECTORY="+f.path("state"),
		"CACHE_DIRECTORY="+f.path("cache"), "STEWARD_STATE="+f.path("plans"),
		"GORACE=atexit_sleep_ms=0", "ETCDCTL_ENDPOINTS="+strings.Join(endpoints, ","))
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err := cmd.Run()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		f.t.Fatal(err)
	}
	return out.String(), errs.String(), fail.Code(cmd.ProcessState.ExitCode())
}

func (f *follower) must(command string, more ...string) {
	f.t.Helper()
	if _, errs, code := f.run(command, more...); code != fail.OK {
		f.t.Fatalf("%s: exit %d\n%s", command, code, errs)
	}
}

// findings returns the current findings of `steward health`.
func (f *follower) findings() []health.Finding {
	f.t.Helper()
	out, errs, code := f.run("steward health -o json")
	var r struct{ Findings []health.Finding }
	err := json.Unmarshal([]byte(out), &r)
	twoClusters := strings.Contains(errs, "the endpoints belong to different clusters")
	if err != nil || code == fail.Usage || (code == fail.Unsafe) != twoClusters {
		f.t.Fatalf("health: exit %d, %v\n%s\n%s", code, err, out, errs)
	}
	return r.Findings
}

// finds waits for a finding of a kind.
func (f *follower) finds(k health.Kind) (found health.Finding) {
	f.t.Helper()
	lab.Eventually(f.t, 2*time.Minute, "health reports "+string(k), func() error {
		all := f.findings()
		i := slices.IndexFunc(all, func(g health.Finding) bool { return g.Kind == k })
		if i < 0 {
			return fmt.Errorf("findings: %+v", all)
		}
		found, f.seen = all[i], all
		return nil
	})
	return found
}

// advises waits for a finding whose advice contains text. The test then follows it by hand.
func (f *follower) advises(k health.Kind, text string) {
	f.t.Helper()
	if found := f.finds(k); !strings.Contains(found.Next.String(), text) {
		f.t.Fatalf("%s advises %q, want %q", k, found.Next, text)
	}
	f.met[k], f.seen = true, nil
}

// follow executes the commands of all warnings and critical findings until none is left, or until a restore
// is advised. It fails if a command is refused, or if a finding persists after its advice was followed.
func (f *follower) follow() (restore string) {
	f.t.Helper()
	lab.Eventually(f.t, 2*time.Minute, "the advice leads to a healthy cluster", func() error {
		all := f.seen
		if f.seen = nil; all == nil {
			all = f.findings()
		}
		slices.SortStableFunc(all, func(a, b health.Finding) int { return f.rank(a) - f.rank(b) })
		for _, finding := range all {
			if finding.Severity == health.Info {
				continue
			}
			for _, command := range finding.Commands {
				if strings.HasPrefix(command.String(), "steward restore ") && f.applies(finding.Next.String(), command.String()) {
					restore, f.met[finding.Kind] = command.String(), true
					return nil
				}
				if f.obey(finding, command.String()) {
					return fmt.Errorf("typed %q", command)
				}
			}
		}
		all = slices.DeleteFunc(all, func(g health.Finding) bool { return g.Kind == "slow-commit" })
		if health.Worst(all) > health.Info {
			return fmt.Errorf("after %q, these findings are left: %+v", f.typed, all)
		}
		f.rehearse(all)
		return nil
	})
	return restore
}

// insist runs a command again if it is refused, perhaps because of a silent member or an election.
func (f *follower) insist(command string, flags ...string) (stderr string, code fail.Code) {
	f.t.Helper()
	if _, stderr, code = f.run(command, flags...); code == fail.Unsafe {
		_, stderr, code = f.run(command, flags...)
	}
	return stderr, code
}

// rank is 0 for the findings that the case is about.
func (f *follower) rank(found health.Finding) int {
	if slices.Contains(f.kinds, found.Kind) {
		return 0
	}
	return 1
}

// rehearse executes the commands of info findings that the case is about. They require no change now.
func (f *follower) rehearse(all []health.Finding) {
	f.t.Helper()
	for _, finding := range all {
		if f.rank(finding) > 0 {
			continue
		}
		f.prepare(finding)
		for _, command := range finding.Commands {
			if strings.HasPrefix(command.String(), "steward setup") {
				continue // it would configure the host of this test
			}
			f.met[finding.Kind] = true
			var flags []string
			if f.changes(command.String()) {
				flags = []string{"--dry-run"}
			}
			errs, code := f.insist(f.fill(finding, command.String()), flags...)
			if code == fail.Unsafe || code == fail.Usage {
				f.t.Fatalf("%s advises %s: exit %d\n%s", finding.Kind, command, code, errs)
			}
		}
	}
}

// changes reports whether a command changes the cluster.
func (f *follower) changes(command string) bool {
	words := strings.Fields(command)
	switch words[1] {
	case "member", "alarm":
		return words[2] != "list"
	case "nospace", "compact", "defrag":
		return true
	}
	return false
}

// fill replaces the placeholders in capitals with the operator's values, and names what each machine finds
// itself: its etcd's log.
func (f *follower) fill(finding health.Finding, command string) string {
	f.t.Helper()
	if command == "steward doctor" {
		return command + " " + f.Members[max(0, f.index(finding.Member))].Proc.Log
	}
	if strings.Contains(command, "ADDRESS:2380") {
		address := f.address
		if address == "" {
			address = lab.FreeAddr(f.t)
		}
		command = strings.Replace(command, "ADDRESS:2380", address, 1)
	}
	return strings.Replace(command, "s3://BUCKET/PREFIX", "file://"+f.path("store"), 1)
}

// obey executes a command once for each finding, and does a new member's part of a plan. It reports whether
// the cluster was changed.
func (f *follower) obey(finding health.Finding, command string) bool {
	f.t.Helper()
	key := string(finding.Kind) + finding.MemberID + command
	if f.done[key] || !f.applies(finding.Next.String(), command) {
		return false
	}
	f.done[key], f.met[finding.Kind] = true, true
	if command == "steward setup" { // it would configure the host of this test
		f.store = "file://" + f.path("store")
		return false
	}
	f.prepare(finding)
	f.t.Logf("%s (%s): %s", finding.Kind, finding.Text, command)
	if !f.changes(command) {
		_, errs, code := f.run(f.fill(finding, command))
		if urls, ok := strings.CutPrefix(command, "steward health --endpoints "); ok {
			f.endpoints = strings.Split(urls, ",") // from now on
		}
		reports := code == fail.Wanting && !strings.HasPrefix(command, "steward backup create")
		if code != fail.OK && !reports {
			f.t.Fatalf("%s advises %s: exit %d\n%s", finding.Kind, command, code, errs)
		}
		return false
	}
	if slices.Contains(f.typed, command) {
		f.t.Fatalf("a cycle: %q, and again %s", f.typed, command)
	}
	f.typed = append(f.typed, command)
	flags, words := []string{"--yes"}, strings.Fields(command)
	machine := f.machine(words)
	if machine != nil {
		flags = append(flags, "--dry-run")
	}
	if words[1] == "defrag" {
		flags = append(flags, "--pause", "1s")
	}
	if errs, code := f.insist(f.fill(finding, command), flags...); code != fail.OK {
		f.t.Fatalf("%s (%s) advises %s: exit %d\n%s", finding.Kind, finding.Text, command, code, errs)
	}
	if machine != nil {
		machine()
	}
	return true
}

// prepare configures a store if the advice is for a new machine, which the lab only simulates. The journeys
// of integration/cli type it there.
func (f *follower) prepare(finding health.Finding) {
	if strings.Contains(finding.Next.String(), "typed there: ") || strings.Contains(finding.Next.String(), "on its machine or a new one") {
		f.store = "file://" + f.path("store")
	}
}

// applies reports whether the condition before a command is met, for conditions that only the operator can
// check.
func (f *follower) applies(next, command string) bool {
	before, _, _ := strings.Cut(next, command)
	switch {
	case strings.HasSuffix(before, "permanently lost: "):
		return !f.runs(strings.Fields(command)[3])
	case strings.HasSuffix(before, "a data directory is left, on its machine: "):
		return false // the case "no quorum" has one
	case strings.HasSuffix(before, "its recovery card: "):
		return false // TestRunbook types it
	case strings.HasSuffix(before, " is wrong: "):
		return strings.HasSuffix(before, "if "+f.wrong+" is wrong: ")
	}
	return true
}

// machine returns the part of a plan on a member's machine, which the lab simulates; nil if there is none.
func (f *follower) machine(words []string) func() {
	switch {
	case words[1] != "member":
	case words[2] == "replace", words[2] == "add":
		return func() { f.join(words[3], words[2] == "replace") }
	case words[2] == "update" && len(words) > 5:
		return func() {
			i := f.index(words[3])
			f.Stop(i)
			f.RestartWith(f.t, i, "--advertise-client-urls", words[6])
		}
	}
	return nil
}

func (f *follower) index(name string) int {
	return slices.IndexFunc(f.Members, func(m *lab.EtcdMember) bool { return m.Name == name })
}

// runs reports whether etcd runs as the named member, reachable or not.
func (f *follower) runs(name string) bool {
	i := f.index(name)
	if i < 0 {
		return false
	}
	select {
	case <-f.Members[i].Proc.Done():
		return false
	default:
		return true
	}
}

// adviceCase is a cluster with a problem, and the kinds of findings whose advice is followed.
type adviceCase struct {
	name  string
	kinds []health.Kind
	run   func(t *testing.T, f *follower)
}

// adviceCases returns the cases of all subjects.
func adviceCases() []adviceCase {
	return slices.Concat(memberAdvice, spaceAdvice, reachAdvice, backupAdvice, stateAdvice)
}

// TestAdviceTyped follows the advice literally. It must lead to a healthy cluster or to a working restore,
// never to a refusal or back to an earlier command.
func TestAdviceTyped(t *testing.T) {
	lab.System(t)
	for _, c := range adviceCases() {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			f := newFollower(t)
			f.kinds = c.kinds
			c.run(t, f)
			for _, k := range c.kinds {
				if !f.met[k] && !t.Failed() {
					t.Errorf("no advice of %s was followed", k)
				}
			}
		})
	}
}
