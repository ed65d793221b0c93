package main

import (
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"etcd-steward/integration/forge"
	"etcd-steward/integration/lab"
)

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must(t, os.WriteFile(path, []byte(text), 0o755))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// enterModule unpacks testdata/module.txtar with the real lab.Path, and enters it through a symbolic link.
func enterModule(t *testing.T) {
	lab.SkipShort(t)
	module := forge.Must(txtar.ParseFile("testdata/module.txtar"))
	paths := forge.Must(os.ReadFile(lab.Path("integration/lab/paths.go")))
	link := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(t.TempDir(), link))
	t.Chdir(link)
	for _, file := range module.Files {
		writeFile(t, file.Name, string(file.Data))
	}
	writeFile(t, "lab/paths.go", string(paths))
	t.Setenv("CI", "true")
	t.Setenv("STEWARD_SYSTEM", "")
	t.Setenv("STEWARD_SOAK", "")
	t.Setenv("STEWARD_PROGRAMS", filepath.Join(forge.Must(filepath.EvalSymlinks(link)), "bin/programs"))
}

var startLine = regexp.MustCompile(`=== RUN +Test(\w+)`)

// runModule returns the sorted names of the tests that ran, and the screen.
func runModule(t *testing.T, req request) (ran, screen string) {
	var out strings.Builder
	req.tiers = []string{"system"} // one process for each test
	req.log = "bin/test"
	err := runTiers(t.Context(), &out, req)
	if (err == nil) != strings.Contains(out.String(), " 0 failed") {
		t.Fatalf("%v\n%s", err, &out)
	}
	var names []string
	for _, m := range startLine.FindAllStringSubmatch(string(forge.Must(os.ReadFile("bin/test.log"))), -1) {
		names = append(names, m[1])
	}
	slices.Sort(names)
	return strings.Join(names, " "), out.String()
}

// TestReuse makes one change after another. Each must run the tests that can notice it, and no others.
func TestReuse(t *testing.T) {
	enterModule(t)
	const all = "Chart Command Library Make Missing Page Upward Variable"
	write := func(path, text string) func() { return func() { writeFile(t, path, text) } }
	hostPrograms := t.TempDir()
	t.Setenv("PATH", os.Getenv("PATH")+":"+hostPrograms)
	for _, c := range []struct {
		name   string
		change func()
		want   string
	}{
		{"the first run", func() {}, all},
		{"a file is saved unchanged", write("docs/page.md", "good\n"), ""},
		{"a page that no test names", write("docs/other.md", "new"), "Make"},
		{"a page of the same size", write("docs/page.md", "fine\n"), "Make Page"},
		{"a library", write("library/library.go", "package library\nvar Word = `fine`\n"), "Library Make Upward"},
		{"a command", write("bin/programs/steward", "#!/bin/sh\necho fine\n"), "Command"},
		{"a file that only a child reads", write("chart/deep/values", "fine"), "Chart Make"},
		{"its mode", func() { must(t, os.Chmod("chart/deep/values", 0o600)) }, "Chart Make"},
		{"its removal", func() { must(t, os.Remove("chart/deep/values")) }, "Chart Make"},
		{"a file that was missing", write("docs/missing.md", "here"), "Make Missing"},
		{"a relative path of a child", write("docs/upward.md", "fine"), "Library Make Upward"},
		{"the package's own data", write("user/testdata/new", ""), "Library Make Upward"},
		{"a variable", func() { t.Setenv("COLOUR", "red") }, "Variable"},
		{"a variable of children", func() { t.Setenv("STEWARD_SEED", "4711") }, all},
		{"a program of the host", write(hostPrograms+"/zstd", ""), all},
		{"a damaged record", write("bin/tests/records/system/m/files/TestPage.json", `{"Outcome": "PASS"`), "Page"},
		{"a fault", write("docs/page.md", "bad\n"), "Make Page"},
		{"the same fault", func() {}, "Page"},
		{"an edit while the test runs", write("docs/page.md", "edit\n"), "Page"},
		{"the fault from that edit", func() {}, "Page"},
	} {
		c.change()
		req := request{patterns: []string{allPackages}, reuse: true}
		if strings.Contains(c.name, "edit") {
			req.only = "Page" // TestMake may end before or after the edit
		}
		got, screen := runModule(t, req)
		if got != c.want {
			t.Fatalf("%s: ran %q, want %q\n%s", c.name, got, c.want, screen)
		}
	}
}

func TestReuseIsAskedForAndCountedApart(t *testing.T) {
	enterModule(t)
	req := request{patterns: []string{"./user"}}
	for range 2 {
		got, _ := runModule(t, req)
		if got != "Library Upward" {
			t.Errorf("without -reuse, ran %q", got)
		}
	}
	req.reuse = true
	_, screen := runModule(t, req)
	if !strings.Contains(screen, ": 2 that had passed,") || !strings.Contains(screen, "\n0 passed, 0 failed") {
		t.Errorf("want 2 reused and none passed:\n%s", screen)
	}
}

func TestFailedFirst(t *testing.T) {
	records := openRecords(t.Context(), t.TempDir(), "")
	pkg := &testPackage{ImportPath: "m/p"}
	early := &selection{tier: forge.Must(findTier("main")), pkg: pkg, tests: []string{"TestA"}}
	late := &selection{tier: forge.Must(findTier("race")), pkg: pkg, tests: []string{"TestB", "TestC"}}
	output := frame + "--- PASS: TestB (0.00s)\n" + frame + "--- FAIL: TestC (0.00s)\n"
	must(t, records.save(job{late, late.tests}, result{output: output, err: errTestsFailed}))
	jobs, _ := planJobs([]*selection{early, late}, records, true)
	var got []string
	for _, j := range jobs {
		got = append(got, j.tests...)
	}
	want := []string{"TestC", "TestA", "TestB"}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// TestWaitingFirst: a test that mostly waits starts before the others, and takes none of their places.
func TestWaitingFirst(t *testing.T) {
	system := forge.Must(findTier("system"))
	computing := &selection{tier: system, pkg: &testPackage{name: "backup"}, tests: []string{"TestA"}}
	waiting := &selection{tier: system, pkg: &testPackage{name: "integration/cli"}, tests: []string{"TestB", "TestHeal"}}
	jobs, _ := planJobs([]*selection{computing, waiting}, openRecords(t.Context(), t.TempDir(), ""), false)
	var got []string
	for _, j := range jobs {
		got = append(got, j.tests...)
	}
	want := []string{"TestHeal", "TestA", "TestB"}
	if !slices.Equal(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
	limit := system.jobsPerCPU * runtime.GOMAXPROCS(0)
	if !jobs[1].mayStart(slices.Repeat(jobs[:1], limit), true) {
		t.Error("waiting tests keep another from a spare processor")
	}
	if jobs[1].mayStart(slices.Repeat(jobs[1:2], limit), true) {
		t.Error("the tier's limit does not hold")
	}
}
