package app

import (
	"errors"
	"go/ast"
	"go/token"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"etcd-steward/cmd/internal/health"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
)

const flagsOfRun = "--store /nowhere/backups --s3-endpoint https://s3.example --s3-region far"

var (
	anyVerb      = regexp.MustCompile(`%[-+# 0-9.]*(?:\[\d+\])?[a-zA-Z]`)
	continuation = regexp.MustCompile(` \\\n *`)
)

// eachHint visits the hints of the product that have a command, with a sample for each value.
func eachHint(t *testing.T, visit func(at token.Position, advice hint.Text)) {
	seen := 0
	eachCall(t, func(at token.Position, callee string, args []ast.Expr) {
		if callee != "hint.F" {
			return
		}
		format := anyVerb.ReplaceAllString(literalText(args[0]), "value-of-16-byte")
		advice := hint.F(format, []any{}...)
		if len(advice.Commands()) > 0 {
			seen++
			visit(at, advice)
		}
	})
	if seen < 700 {
		t.Errorf("only %d hints were found", seen)
	}
}

// callOn returns a run with flagsOfRun, on a machine that has these files.
func callOn(t *testing.T, line string, files ...string) *command.Call {
	root := t.TempDir()
	for _, file := range files {
		path := filepath.Join(root, file)
		err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("{}"), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
	machine := host.Detect(root)
	var o Options
	o.Machine = func() *host.Machine { return machine }
	o.Sources.Root = root
	o.Stdin = strings.NewReader("")
	o.Stdout, o.Stderr = io.Discard, io.Discard
	call, err := Tree(o).Parse(strings.Fields(line + " " + flagsOfRun)...)
	if err != nil {
		t.Fatal(err)
	}
	return call
}

// TestEveryCommandCanBePasted prints each hint at 80 columns, in a line and after a finding. A shell must
// read each command whole, with the flags of the run, wherever in the line it begins.
func TestEveryCommandCanBePasted(t *testing.T) {
	t.Parallel()
	call := callOn(t, "health")
	eachHint(t, func(at token.Position, advice hint.Text) {
		for _, words := range []int{0, 7, 9, 11} {
			advice := hint.F("%s%s", strings.Repeat("and: ", words), advice)
			page := call.Page()
			page.Width = 80
			page.Line("hint: %s", advice)
			screens := []*term.Page{page, call.Page()}
			found := health.Judge(health.Input{Unrestorable: fail.Hint(errors.New("refused"), advice)})
			command.PrintFindings(screens[1], call.CompleteFindings(found))
			for _, c := range call.Complete(advice).Commands() {
				for _, printed := range screens {
					if !strings.Contains(continuation.ReplaceAllString(printed.String(), " "), c.String()) {
						t.Errorf("%s: %q is broken:\n%s", at, c, printed)
						return
					}
				}
			}
		}
	})
}

const k3sFile = "var/lib/rancher/k3s/server/db/etcd/config"

// TestExportsOfTheModule: on k3s, each advised restore becomes a valid export from the same store.
func TestExportsOfTheModule(t *testing.T) {
	t.Parallel()
	call := callOn(t, "health", k3sFile)
	eachHint(t, func(at token.Position, advice hint.Text) {
		for _, c := range advice.Commands() {
			line := strings.ReplaceAll(c.String(), "plan value-of-16-byte", "plan") // stands for flags
			isRestore := strings.HasPrefix(line, "steward restore plan")
			if !isRestore || strings.Contains(line, "--from-file") || strings.Contains(line, "--store") ||
				strings.Contains(line, "plan value") {
				continue
			}
			words := slices.Clone(c.Words)
			if len(words) > 3 && words[3] == "value-of-16-byte" {
				words = slices.Delete(words, 3, 4)
			}
			export := call.Complete(hint.F("{%s}", words)).Commands()[0]
			err := checkLine(export.Words[1:])
			if err != nil || !strings.Contains(export.String(), flagsOfRun) {
				t.Errorf("%s: %s: %v", at, export, err)
			}
		}
	})
}

// TestExportKeepsPoint: on k3s, a restore that is typed and one that is advised lead to the same export.
func TestExportKeepsPoint(t *testing.T) {
	t.Parallel()
	const id = "01ARZ3NDEKTSV4RRFFQ69G5FAV"
	for given, want := range map[string]string{
		"":                                       "--to-revision newest",
		"--id " + id:                             id,
		"--id " + id + " --to-revision 2":        id + " --to-revision 2",
		"--to-revision 2 --without-segment s":    "--to-revision 2 --without-segment s",
		"--timeline 00000000000000a1-1":          "--to-revision newest --timeline 00000000000000a1-1",
		"--to-time 2026-01-02T03:04:05Z":         "--to-time 2026-01-02T03:04:05Z",
		"--to-revision 2 --identity /root/i.txt": "--to-revision 2",
	} {
		call := callOn(t, "restore plan --dry-run "+given, k3sFile)
		typed := fail.AdviceOf(call.Execute(t.Context()))
		advised := call.Complete(hint.F("{steward restore plan %s}", strings.Fields(given+" "+flagsOfRun)))
		for _, advice := range []hint.Text{typed, advised} {
			for _, part := range []string{"export " + want + " --", flagsOfRun} {
				if !strings.Contains(advice.String(), part) {
					t.Errorf("after %q, %q is missing in: %s", given, part, advice)
				}
			}
			if strings.Contains(given, "--identity") && !strings.Contains(advice.String(), "/root/i.txt") {
				t.Errorf("the identity is missing in: %s", advice)
			}
		}
	}
}
