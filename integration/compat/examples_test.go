package compat

import (
	"go/parser"
	"go/token"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/integration/lab"
)

// promised are the packages that docs/reference/support.md lets other programs import.
var promised = []string{
	"backup", "backup/point", "backup/repo", "backup/repo/object", "backup/repo/retention", "backup/snapshot",
	"backup/store", "backup/trust", "backup/verify", "membership/quorum", "restore",
}

// TestExamples builds the examples in another module, which is made as the manual says. There they can use
// neither an internal package nor a helper of another test file.
func TestExamples(t *testing.T) {
	t.Parallel()
	parent := t.TempDir()
	outside := filepath.Join(parent, "outside")
	check(t, os.Symlink(lab.Root(), filepath.Join(parent, "etcd-steward")))
	put := func(name, text string) {
		path := filepath.Join(outside, name)
		check(t, os.MkdirAll(filepath.Dir(path), 0o700))
		check(t, os.WriteFile(path, []byte(text), 0o600))
	}
	for _, dir := range []string{"backup", "restore", "membership/quorum"} {
		source := readFile(t, lab.Path(dir+"/example_test.go"))
		file, err := parser.ParseFile(token.NewFileSet(), "", source, parser.ImportsOnly)
		check(t, err)
		for _, spec := range file.Imports {
			path, isOwn := strings.CutPrefix(strings.Trim(spec.Path.Value, `"`), module)
			if isOwn && !slices.Contains(promised, path) {
				t.Errorf("the example of %s imports %s, which promises nothing", dir, path)
			}
		}
		put(dir+"/example.go", source) // no test file, so that nothing is linked
	}
	put("go.sum", readFile(t, lab.Path("go.sum"))) // instead of asking the checksum database

	edit := regexp.MustCompile(`(?m)^go mod edit .*`).FindString(readFile(t, lab.Path("docs/reference/support.md")))
	if edit == "" {
		t.Fatal("support.md shows no go mod edit")
	}
	for _, line := range []string{"go mod init example.com/outside", edit, "go build -mod=mod ./..."} {
		cmd := exec.CommandContext(t.Context(), "go", strings.Fields(line)[1:]...)
		cmd.Dir, cmd.Env = outside, append(os.Environ(), "GOPROXY=off", "GOWORK=off")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
}
