package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// unitFolder returns a directory with the units, in which another program replaces the daemon.
func unitFolder(t *testing.T) string {
	t.Helper()
	lab.NeedPrograms(t, "systemd-analyze")
	dir := t.TempDir()
	units, err := filepath.Glob(lab.Path("systemd") + "/stewardd*")
	if err != nil || len(units) < 3 {
		t.Fatalf("units: %v %v", units, err)
	}
	for _, unit := range units {
		text := strings.ReplaceAll(readFile(t, unit), "/usr/local/bin/stewardd", "/bin/true")
		if err := os.WriteFile(filepath.Join(dir, filepath.Base(unit)), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// TestUnit checks that systemd understands every line of the units, also with the drop-in for kubespray.
func TestUnit(t *testing.T) {
	dir := unitFolder(t)
	units, err := filepath.Glob(filepath.Join(dir, "stewardd*"))
	if err != nil {
		t.Fatal(err)
	}
	dropIn := filepath.Join(dir, "stewardd.service.d", "10-kubespray.conf")
	if err := os.Mkdir(filepath.Dir(dropIn), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(dropIn, []byte(readFile(t,
		lab.Path("systemd/10-kubespray.conf"))), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("systemd-analyze",
		append([]string{"verify", "--man=no"}, units...)...).CombinedOutput()
	if err != nil || len(strings.TrimSpace(string(out))) != 0 {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}

// TestUnitSecurity checks that systemd-analyze rates the daemon's exposure at 2.5 of 10 or less.
func TestUnitSecurity(t *testing.T) {
	dir := unitFolder(t)
	out, err := exec.Command("systemd-analyze", "security", "--offline=true", "--threshold=25", "--no-pager",
		filepath.Join(dir, "stewardd.service")).CombinedOutput()
	if err != nil {
		t.Fatalf("systemd-analyze security: %v\n%s", err, out)
	}
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	t.Log(lines[len(lines)-1])
	// The same unit without hardening must fail: otherwise systemd did not read it.
	bare := filepath.Join(t.TempDir(), "stewardd.service")
	if err := os.WriteFile(bare, []byte("[Service]\nExecStart=/bin/true\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("systemd-analyze", "security", "--offline=true", "--threshold=25",
		bare).CombinedOutput(); err == nil {
		t.Errorf("a unit without any hardening passes:\n%s", out)
	}
}

// TestUnitAgrees checks that the unit agrees with the program.
func TestUnitAgrees(t *testing.T) {
	unit := readFile(t, lab.Path("systemd/stewardd.service"))
	for _, want := range []string{
		"--config /etc/steward/steward.yaml\n", "CacheDirectory=steward\n", "StateDirectory=steward\n",
		"Type=notify\n", "ExecReload=/usr/local/bin/stewardd --reload $MAINPID\n", "CapabilityBoundingSet=\n",
		"User=steward\n",
	} {
		if !strings.Contains(unit, want) {
			t.Errorf("the unit lacks %q", want)
		}
	}
	if strings.Contains(unit, "\nProcSubset=pid") {
		t.Error("the unit hides the boot ID, so no check of the standby counts")
	}
	example := readFile(t, lab.Path("systemd/steward.yaml.example"))
	for line := range strings.SplitSeq(unit, "\n") {
		name, _, ok := strings.Cut(strings.TrimPrefix(line, "LoadCredential="), ":")
		if !ok || !strings.HasPrefix(line, "LoadCredential=") {
			continue
		}
		if !strings.Contains(unit, "\nSetCredential="+name+`:\n`+"\n") {
			t.Errorf(
				"without a fallback for credential %s, the service does not start where its file is missing",
				name)
		}
		if !strings.Contains(example, name) {
			t.Errorf("the example lacks the credential %s", name)
		}
	}
}

// TestTimersOutlastRestarts: systemd restarts what is part of a unit, and a timer then counts from zero.
func TestTimersOutlastRestarts(t *testing.T) {
	timers, err := filepath.Glob(lab.Path("systemd") + "/*.timer")
	if err != nil || len(timers) < 2 {
		t.Fatalf("timers: %v %v", timers, err)
	}
	for _, timer := range timers {
		text := readFile(t, timer)
		if strings.Contains(text, "\nPartOf=") || !strings.Contains(text, "\nStopWhenUnneeded=yes\n") {
			t.Errorf("%s must stop with stewardd, and not restart with it", filepath.Base(timer))
		}
	}
}
