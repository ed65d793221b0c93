package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/fixture"
	"etcd-steward/integration/lab"
)

func TestFollow(t *testing.T) {
	const begun = "fuzz: elapsed: 0s, gathering baseline coverage: 0/4 completed\n"
	for output, want := range map[string]struct {
		rate    float64
		stopped bool
	}{
		"fuzz: elapsed: 0s, execs: 900 (9000/sec), new interesting: 1 (total: 5)\n":  {900, false},
		"fuzz: elapsed: 57s, execs: 570 (10/sec), new interesting: 1 (total: 5)\n":   {10, false},
		"fuzz: elapsed: 1m0s, execs: 600 (10/sec), new interesting: 1 (total: 5)\n":  {10, true},
		"fuzz: elapsed: 1m0s, execs: 30000 (0/sec), new interesting: 1 (total: 5)\n": {500, false},
		"fuzz: elapsed: 3s, execs: 60000 (0/sec), new interesting: 1 (total: 5)\n":   {20000, true},
	} {
		stopped := false
		p, rest := follow(strings.NewReader(begun+output+"PASS"), 60000, func() { stopped = true })
		if p.rate() != want.rate || stopped != want.stopped || rest != begun+"PASS" {
			t.Errorf("%q: %v a second, stopped: %t, other lines: %q", output, p.rate(), stopped, rest)
		}
	}
}

func TestFillCorpus(t *testing.T) {
	kept, found := t.TempDir(), t.TempDir()
	fixture.Put(t, kept, "regression", "")
	for i := range 2 * keptMax {
		fixture.Put(t, found, fmt.Sprint(i), "")
		at := time.Unix(int64(i), 0)
		if err := os.Chtimes(filepath.Join(found, fmt.Sprint(i)), at, at); err != nil {
			t.Fatal(err)
		}
	}
	fixture.Put(t, found, "large", strings.Repeat("x", keptSizeMax+1))
	fixture.Put(t, found, "key", "-----END PRIVATE KEY-----")
	if err := fillCorpus(kept, found); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{
		"regression": true, "large": false, "key": false,
		fmt.Sprint(keptMax): false, fmt.Sprint(keptMax + 1): true,
	} {
		if _, err := os.Stat(filepath.Join(kept, name)); (err == nil) != want {
			t.Errorf("%s is kept: %t, want %t", name, err == nil, want)
		}
	}
}

// TestCorporaHaveTargets: `go test` silently ignores the corpus of a target that was renamed.
func TestCorporaHaveTargets(t *testing.T) {
	t.Chdir(lab.Root())
	targets, err := findTargets(".", regexp.MustCompile(""))
	if err != nil {
		t.Fatal(err)
	}
	known := map[string]bool{}
	for _, target := range targets {
		known[filepath.Join(target.dir, "testdata", "fuzz", target.name)] = true
	}
	err = filepath.WalkDir(".", func(path string, _ fs.DirEntry, err error) error {
		if path == "bin" { // it changes with every run, so a pass could never be reused
			return fs.SkipDir
		}
		if strings.HasSuffix(filepath.Dir(path), "testdata/fuzz") && !known[path] {
			t.Errorf("%s has no target", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
