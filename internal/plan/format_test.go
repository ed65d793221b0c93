package plan_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
	"etcd-steward/internal/plan"
)

// With the plan's code, the commands of docs/develop/format.md compute the tag of a state.
func TestTagByHand(t *testing.T) {
	page, err := os.ReadFile("../../docs/develop/format.md")
	if err != nil {
		t.Fatal(err)
	}
	_, script, ok := strings.Cut(string(page), "```sh run=plan\n")
	script, _, end := strings.Cut(script, "```")
	if !ok || !end {
		t.Fatal("docs/develop/format.md has no such commands")
	}
	lab.NeedPrograms(t, "openssl", "jq")
	pl := filePlace(t)
	p := pl.opened(t, "a m1")
	if err := pl.on(t, "m1").Close(t.Context(), p.ID, "is <this> & that ü safe?"); err != nil {
		t.Fatal(err)
	}
	code, err := pl.on(t, "m1").Code(p.ID)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-euc", script)
	cmd.Dir = filepath.Join(pl.dir, "store", "main", "coordination", "plans", p.ID)
	cmd.Env = append(os.Environ(), "PLAN="+p.ID, "CODE="+strings.ReplaceAll(code.Reveal(), "-", ""))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	doc, err := os.ReadFile(filepath.Join(cmd.Dir, "state.json"))
	if err != nil || !strings.Contains(string(doc), `"tag": "`+strings.TrimSpace(string(out))+`"`) {
		t.Errorf("by hand the tag is %s, and the state is %s (%v)", out, doc, err)
	}
}

// A stranger can check a plan's ID with what docs/develop/format.md says, on the bytes in the store.
func TestIDByHand(t *testing.T) {
	pl := filePlace(t)
	p := sample(t, "a m1", "b m2 after a final", "c m1 after b optional")
	q := *p
	q.Title, q.Warnings, q.Basis = "is <this> & that ü safe?", []string{"no"},
		json.RawMessage(`{"z": 1, "a": [true, "<"]}`)
	p, err := plan.New(q)
	if err != nil {
		t.Fatal(err)
	}
	if err := pl.on(t, "m1").Open(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	doc, err := os.ReadFile(filepath.Join(pl.dir, "store", "main", "coordination", "plans", p.ID,
		"plan.json"))
	if err != nil {
		t.Fatal(err)
	}
	var body bytes.Buffer
	if err := json.Compact(&body, doc); err != nil {
		t.Fatal(err)
	}
	parts := regexp.MustCompile(
		`^{"format":"etcd-steward/plan/2","sequence":0,"content":(.*),"tag":"hmac-sha256:[0-9a-f]{64}","checksum":"sha256:[0-9a-f]{64}"}$`).FindStringSubmatch(body.String())
	if parts == nil {
		t.Fatalf("the document is %s", body.String())
	}
	text := strings.Replace(parts[1], `"id":"`+p.ID+`"`, `"id":""`, 1)
	sum := sha256.Sum256([]byte(text))
	if got := p.Kind + "-" + hex.EncodeToString(sum[:])[:16]; got != p.ID {
		t.Errorf("by hand it is %s, want %s: %s", got, p.ID, text)
	}
}
