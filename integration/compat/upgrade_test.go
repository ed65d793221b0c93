package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"filippo.io/age"

	"etcd-steward/integration/lab"
	"etcd-steward/integration/repotest"
	"etcd-steward/internal/fail"
)

// newUpgraded returns a site with the repository that 4b9f3d0 wrote.
func newUpgraded(t *testing.T) (s site, r recording) {
	s = newReader(t)
	check(t, os.CopyFS(s.dir, os.DirFS(repositories+"4b9f3d0")))
	check(t, json.Unmarshal([]byte(readFile(t, s.dir+"/want.json")), &r))
	s.writeFile(t, "identity.txt", r.Identity)
	return s, r
}

// expectExit runs steward, which must end with a code and print a pattern. It returns all output.
func (s site) expectExit(t *testing.T, code fail.Code, pattern, words string, args ...string) string {
	t.Helper()
	cmd := s.command(t, s.steward, append(strings.Fields(words), args...)...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != int(code) || !regexp.MustCompile(pattern).Match(out) {
		t.Errorf("steward %s %s: %v, want exit code %d and %q\n%s", words, args, err, code, pattern, out)
	}
	return string(out)
}

// TestAdopt follows docs/start/install.md with pinned keys, and then restores without an override.
func TestAdopt(t *testing.T) {
	t.Parallel()
	s, r := newUpgraded(t)
	s.writeConfig(t, "http://"+lab.FreeAddr(t),
		fmt.Sprintf("trust: {hosts: [%q]}", repotest.NewHost(t, "m2").Pin()))
	const adopt, get = "backup trust adopt", "keys get /a"
	listed := `(?s)01MAYA72BFEEHDX7PYBYPB8T9W +3 +20\S+ \S+ +intact.*1 segment +4-8 +20\S+ \S+ +intact`
	s.expectExit(t, fail.OK, listed, adopt, "--dry-run")
	s.expectExit(t, fail.Usage, listed+".*--yes", adopt)
	s.expectExit(t, fail.Unsafe, adopt, get)
	out := s.expectExit(t, fail.Unsafe, adopt, "backup verify --all")
	if regexp.MustCompile(`damaged|\bBAD\b`).MatchString(out) {
		t.Errorf("an unsigned backup is called damaged:\n%s", out)
	}

	out = s.expectExit(t, fail.OK, "Adopted 1 backup and 1 segment", adopt, "--yes")
	s.expectExit(t, fail.OK, "Nothing to adopt", adopt)
	s.expectExit(t, fail.OK, "second", get)
	if out := s.expectExit(t, fail.OK, " ok", "backup verify --all"); strings.Contains(out, "signers/") {
		t.Errorf("the adoption is reported:\n%s", out)
	}

	// An empty machine needs only the key that has adopted, also for a copy and after a rekey.
	r.Trust = "--trust=" + regexp.MustCompile(`\S+ ed25519:\S+`).FindString(out)
	empty, rekeyed := newReader(t), t.TempDir()
	empty.writeFile(t, "identity.txt", r.Identity)
	check(t, os.Mkdir(empty.dir+"/store", 0o700))
	for range 2 {
		s.runSteward(t, "backup copy --to", empty.dir+"/store")
	}
	empty.expectExit(t, fail.Unsafe, "not signed", get)
	empty.checkRestore(t, r, r.States[len(r.States)-1])
	identity, err := age.ParseX25519Identity(r.Identity)
	check(t, err)
	s.runSteward(t, "backup rekey --to", rekeyed, "--recipient", identity.Recipient().String())
	empty.expectExit(t, fail.OK, "second", get, r.Trust, "--store", rekeyed)
}

// TestPlanWithoutCode checks that an open plan of 4b9f3d0 leads to the command that closes it.
func TestPlanWithoutCode(t *testing.T) {
	t.Parallel()
	s, r := newUpgraded(t)
	closing := "plan close " + r.Plan + " --force REASON"
	s.expectExit(t, fail.Unsafe, closing, "plan run --yes --party operator", r.Plan)
	s.expectExit(t, fail.Unsafe, closing, "plan rollback --yes", r.Plan)
	s.runSteward(t, closing)
	if got := s.readPlanStatus(t).Phase; got != "abandoned" {
		t.Errorf("the plan is %s", got)
	}
}
