package machines

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"

	"filippo.io/age"

	"etcd-steward/integration/lab"
)

// built reports whether this process has built steward. Finding out again that it is up to date takes longer
// than installing it.
var built atomic.Bool

// InstallSteward runs `make install` for the machine, with its user, directories and units, as a package
// would. Nothing is configured or started. In the Makefile's tiers, the pages of the manual are empty files.
func (m *Machine) InstallSteward(t lab.T) {
	t.Helper()
	staged := prebuilt("installed")
	if staged == "" {
		runMake(t, "install", "DESTDIR="+m.Root)
	} else {
		m.copyTree(t, staged)
	}
	m.Script(t, "systemd-sysusers; systemd-tmpfiles --create steward.conf; systemctl daemon-reload")
}

// HurriedPath ends the path at which the test program of cmd/steward is steward with shorter waits. Unlike a
// variable, a path holds through ssh and systemd. `recover` finds a waiting pod by the program's name.
const HurriedPath = "/hurried/steward"

// HurriedSteward returns the path of that program. The soak keeps the real one, and so the real waits.
func HurriedSteward(t lab.T) string {
	t.Helper()
	if lab.Soaking() {
		return lab.Built("steward")
	}
	path := t.TempDir() + HurriedPath
	out, err := exec.CommandContext(t.Context(), "install", "-D", TestsOf(t, "cmd/steward"), path).CombinedOutput()
	if err != nil {
		t.Fatalf("install %s: %v\n%s", path, err, out)
	}
	return path
}

// HurrySteward replaces the installed steward by [HurriedSteward].
func (m *Machine) HurrySteward(t lab.T) {
	t.Helper()
	if !lab.Soaking() {
		const path = "/usr/local" + HurriedPath
		m.Must(t, "mkdir", "-p", filepath.Dir(path))
		m.Install(t, TestsOf(t, "cmd/steward"), path)
		m.Must(t, "ln", "-sf", path, "/usr/local/bin/steward")
	}
}

// copyTree lays the files of a directory over the machine's disk.
func (m *Machine) copyTree(t lab.T, dir string) {
	t.Helper()
	cp := exec.CommandContext(t.Context(), "cp", "-R", "--preserve=mode", "--remove-destination", dir+"/.", m.Root)
	out, err := cp.CombinedOutput()
	if err != nil {
		t.Fatalf("copy %s to %s: %v\n%s", dir, m.Name, err, out)
	}
}

// ConfigureSteward starts an S3 server, and makes it the store of all machines, where steward is installed.
// more is appended to their configuration.
func (n *Net) ConfigureSteward(t lab.T, more string) {
	t.Helper()
	s3 := lab.StartS3(t, lab.S3Options{Host: n.HostIP})
	ca, readErr := os.ReadFile(s3.CA.File)
	id, err := age.GenerateX25519Identity()
	if err := errors.Join(readErr, err); err != nil {
		t.Fatalf("configure steward: %v", err)
	}
	text := fmt.Sprintf(`store: %s
s3: {endpoint: %q, ca_file: /etc/steward/s3-ca.pem}
encryption: {recipients: [%s]}
%s`, s3.URL(), s3.Endpoint, id.Recipient(), more)
	for _, m := range n.Machines {
		m.WriteFile(t, "/etc/steward/credentials/s3-access-key-id", s3.Access, 0o600, "")
		m.WriteFile(t, "/etc/steward/credentials/s3-secret-access-key", s3.Secret, 0o600, "")
		m.WriteFile(t, "/etc/steward/s3-ca.pem", string(ca), 0o644, "")
		m.WriteFile(t, "/etc/steward/steward.yaml", text, 0o640, "")
		m.Must(t, "chgrp", "steward", "/etc/steward/steward.yaml")
	}
}

// runMake runs make with what steward needs built first. Only one of all test processes does so at a time.
func runMake(t lab.T, args ...string) {
	t.Helper()
	unlock, err := lab.LockFile(filepath.Join(slots, "make.lock"))
	if err != nil {
		t.Fatalf("make %v: %v", args, err)
	}
	defer unlock()
	if !built.Load() {
		args = append([]string{"build"}, args...)
	}
	cmd := exec.Command("make", append(args, "--no-print-directory")...)
	cmd.Dir = lab.Root()
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("make %v: %v\n%s", args, err, out)
	}
	built.Store(true)
}
