package setup

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestGoldenJoinCode checks that the codes of earlier versions still lead to the key that has signed their
// roster. integration/release reads the roster with that key.
func TestGoldenJoinCode(t *testing.T) {
	archives, _ := filepath.Glob("../../../integration/release/testdata/golden/*.tar.gz")
	rosters := 0
	for _, archive := range archives {
		dir := t.TempDir()
		if out, err := exec.Command("tar", "-C", dir, "-xzf", archive).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", archive, err, out)
		}
		signed, err := os.ReadFile(dir + "/store/main/coordination/roster.json")
		if err != nil {
			continue
		}
		rosters++
		text, _ := os.ReadFile(dir + "/join-code")
		code, err := ParseJoinCode(string(text))
		key := code.Signer().Key().String()
		if err != nil || !bytes.Contains(signed, []byte(`"signature": "`+key+" ")) {
			t.Errorf("%s: the code leads to %s (%v), but the roster is\n%s", archive, key, err, signed)
		}
	}
	if rosters == 0 {
		t.Error("no golden repository has a roster")
	}
}
