package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"
)

const sample = `package p

import ("fmt"; "os"; "testing")

var lab = struct{ System func(*testing.T) }{func(t *testing.T) {
	if os.Getenv("STEWARD_SYSTEM") == "" { t.Skip("needs machines") }
}}

func TestGood(t *testing.T)    { fmt.Println("--- FAIL: TestQuoted (0.00s)"); t.Run("sub", func(*testing.T) {}) }
func TestMachine(t *testing.T) { lab.System(t) }
func TestBad(t *testing.T)     { t.Error("got 1, want 2") }
func TestCrash(t *testing.T)   { os.Exit(3) }
func TestGoesOn(t *testing.T) {
	t.Log("typed")
	for i := range 3 { t.Error("error", i) }
	for i := range 3 { t.Log("later", i) }
}
`

// enterSample enters a module with two packages of the same name.
func enterSample(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"go.mod":        {Data: []byte("module m\ngo 1.27\n")},
		"a/p/p_test.go": {Data: []byte(sample)},
		"b/p/p_test.go": {Data: []byte(strings.Replace(sample, "TestGood", "TestGoodToo", 1))},
	}); err != nil {
		t.Fatal(err)
	}
	t.Chdir(dir)
	t.Setenv("STEWARD_SYSTEM", "")
}

// TestRunTier: no kind of failure may end in success.
func TestRunTier(t *testing.T) {
	enterSample(t)
	for _, c := range []struct {
		tier, only, wrapper, want string
		fails                     bool
	}{
		{"extended", "Good|Machine", "", "\n2 passed, 0 failed, 2 skipped\n", false},
		{"system", "", "", "\n2 passed, 0 failed, 0 skipped\n", false},
		{"extended", "Bad", "", "got 1, want 2", true},
		{"extended", "Bad", "", "failed: m/a/p TestBad (extended)\n    p_test.go:", true},
		{"extended", "GoesOn", "", "TestGoesOn (extended)\n    p_test.go:14: typed\n    p_test.go:15: error 0\n", true},
		{"extended", "GoesOn", "", "error 0\n    p_test.go:15: error 2\n    p_test.go:16: later 2\n", true},
		{"extended", "Good|Crash", "", "\n2 passed, 2 failed, 0 skipped\n", true},
		{"extended", "Good", "false", "\n0 passed, 2 failed, 0 skipped\n", true},
		{"extended", "Mistyped", "", "", true},
		{"extended", "Machine", "", "skipped: TestMachine (extended): needs machines\n", true},
		{"extended", "Machine", "", `every test that matches "Machine" was skipped`, true},
		{"extended,system", "Machine", "", "\n2 passed, 0 failed, 0 skipped\n", false},
		{"system", "GoodToo", "", "try: make test PKG=./b/p RUN=TestGoodToo\n", true},
	} {
		var out strings.Builder
		err := runTiers(t.Context(), &out, request{
			tiers: strings.Split(c.tier, ","), patterns: []string{allPackages},
			only: c.only, wrapper: c.wrapper, log: "bin/test",
		})
		fmt.Fprintln(&out, err)
		if (err != nil) != c.fails || !strings.Contains(out.String(), c.want) {
			t.Errorf("%+v: got %v and\n%s", c, err, &out)
		}
	}
}

// TestCheapTiersFirst: all failures of the first tiers are reported, and no later test starts after one.
func TestCheapTiersFirst(t *testing.T) {
	enterSample(t)
	for _, c := range []struct{ only, want string }{
		{"Bad|Machine", "not run, since a cheaper test has failed: system\n"},
		{"Bad|Machine", "\n0 passed, 2 failed, 2 skipped\n"},
		{"Good|Machine", "\n4 passed, 0 failed, 0 skipped\n"},
	} {
		var out strings.Builder
		err := runTiers(t.Context(), &out, request{
			first: []string{"extended"}, tiers: []string{"system"}, patterns: []string{allPackages},
			only: c.only, log: "bin/test",
		})
		if (err != nil) != strings.Contains(c.only, "Bad") || !strings.Contains(out.String(), c.want) {
			t.Errorf("%+v: got %v and\n%s", c, err, &out)
		}
	}
}

// TestMarksAreFound checks that no helper calls one of the marks. `make test` would skip its
// callers, and `make test-system` would not find them.
func TestMarksAreFound(t *testing.T) {
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		if path == "../../bin" || path == "../../.git" {
			return fs.SkipDir
		}
		if err != nil || !strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		for _, decl := range file.Decls {
			if f, ok := decl.(*ast.FuncDecl); ok && isMarked(f) && !testName.MatchString(f.Name.Name) {
				t.Errorf("%s: %s chooses a tier, but is not a test function", path, f.Name)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestCauseIsTheTestsOwn(t *testing.T) {
	const output = `=== RUN   TestMap/sub
    p_test.go:1: own
=== CONT  TestMapTwice
` + errorBegin + `    p_test.go:2: another's` + errorEnd + `
--- FAIL: TestMap (0.00s)
`
	got := cause(output, "TestMap")
	if got != "    p_test.go:1: own\n" {
		t.Errorf("got %q", got)
	}
}

func TestCauseIsTheFailedSubtests(t *testing.T) {
	const output = `=== RUN   TestMap/good
    p_test.go:2: passing
=== CONT  TestMap/bad
` + errorBegin + `    p_test.go:1: the cause
        in two lines` + errorEnd + `
=== CONT  TestMap/good
    p_test.go:3: passing
--- FAIL: TestMap/bad (0.00s)
--- FAIL: TestMap (0.00s)
`
	got := cause(output, "TestMap")
	if got != "    p_test.go:1: the cause\n        in two lines\n" {
		t.Errorf("got %q", got)
	}
}
