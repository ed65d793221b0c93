package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"filippo.io/age"
	clientv3 "go.etcd.io/etcd/client/v3"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

// A narrowTerminal runs steward on a terminal of 80 columns.
type narrowTerminal struct {
	t   *testing.T
	env []string
}

// progressBar matches what a busy machine adds to a screen.
var progressBar = regexp.MustCompile(`(?m)^.*(\x1b\[| done \[|%).*\n`)

var rangeQuestion = regexp.MustCompile(`\[\d+-(\d+)\] $`)

// types returns the screen of a command whose questions are answered with yes, or with the last choice.
func (n narrowTerminal) types(args ...string) string {
	n.t.Helper()
	return n.answers("", args...)
}

// answers is types with another answer to the question for a number.
func (n narrowTerminal) answers(number string, args ...string) string {
	n.t.Helper()
	keyboard, tty, err := lab.OpenTerminal(80, 24)
	if err != nil {
		n.t.Skipf("no pseudo-terminals here: %v", err)
	}
	defer keyboard.Close()
	cmd := exec.Command(forge.Must(os.Executable()), args...)
	cmd.Args[0] = "steward" // testscript runs the program by its name
	cmd.Env = append(os.Environ(), n.env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	if err := errors.Join(cmd.Start(), tty.Close()); err != nil {
		n.t.Fatal(err)
	}
	defer time.AfterFunc(2*time.Minute, func() { _ = cmd.Process.Kill() }).Stop()
	var screen strings.Builder
	for chunk := make([]byte, 4096); err == nil; {
		var read int
		read, err = keyboard.Read(chunk)
		screen.Write(chunk[:read])
		if read > 0 && strings.HasSuffix(screen.String(), "[y/N] ") {
			fmt.Fprintln(keyboard, "y")
		}
		if last := rangeQuestion.FindStringSubmatch(screen.String()); read > 0 && last != nil {
			fmt.Fprintln(keyboard, cmp.Or(number, last[1]))
		}
	}
	_ = cmd.Wait() // the screen has the error
	n.t.Logf("$ steward %s\n%s", strings.Join(args, " "), &screen)
	return progressBar.ReplaceAllString(strings.ReplaceAll(screen.String(), "\r", ""), "")
}

func (n narrowTerminal) shows(pattern string, args ...string) {
	n.t.Helper()
	if !regexp.MustCompile(pattern).MatchString(n.types(args...)) {
		n.t.Errorf("the screen above does not match %s", pattern)
	}
}

// TestShortScreens checks that everyday commands print their answers and little else, and that long commands
// and names survive 80 columns.
func TestShortScreens(t *testing.T) {
	t.Parallel()
	etcd, dir := lab.StartEtcd(t, lab.EtcdOptions{UnsafeNoFsync: true}), t.TempDir()
	id, cli := forge.Must(age.GenerateX25519Identity()), etcd.Client(t)
	identity, cron := filepath.Join(dir, "id"), t.TempDir()
	if err := os.WriteFile(identity, []byte(id.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	n := narrowTerminal{t, []string{
		"STEWARD_CONFIG=" + os.DevNull, "STEWARD_STORE=" + t.TempDir(), "HOME=" + dir, "STATE_DIRECTORY=" + dir,
		"CACHE_DIRECTORY=" + dir, "STEWARD_STATE=" + dir, "ETCDCTL_ENDPOINTS=" + etcd.Endpoint(0),
	}}
	recipient := "--recipient=" + id.Recipient().String()
	forge.Must(cli.Put(t.Context(), "/app/a", "one"))
	forge.Must(cli.Put(t.Context(), "/app/b", "two"))
	n.types("backup", "create", recipient)
	n.shows(`export STEWARD_IDENTITY=FILE`, "keys", "get", "/app/a")
	n.env = append(n.env, "STEWARD_IDENTITY="+identity)

	n.shows(`^/app/a\none\nrevision 3, [^\n]*\n$`, "keys", "get", "/app/a")
	forge.Must(cli.Delete(t.Context(), "/app/", clientv3.WithPrefix()))
	n.shows(`To create: 2 keys\n  /app/a\n  /app/b\n.*y\nCreated: 2 keys\n$`, "keys", "apply", "/app/", "--prefix")
	n.shows(`Start etcd with:\n *--name .* --data-dir \S+/new --initial-cluster .*\n$`,
		"restore", "data-dir", "--single", "--data-dir", dir+"/new")

	n.types("backup", "export", "newest", "--to", cron+"/etcd-snapshot-master-1.example.org-2026-01-02_03-00-01.db")
	n.types("backup", "create", recipient, "--from-dir", cron)
	n.shows(`(?m)^IMPORTED FILE +TIME +NAME\n\w{26}  2026-01-0. \S+  etcd-snap.*….*03-00-01.db$`, "backup", "list")
	n.shows(`etcd-snapshot-master-1.example.org-2026-01-02_03-00-01.db`, "backup", "list", "-o", "wide")
}
