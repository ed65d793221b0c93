package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"etcd-steward/integration/forge"
)

func TestPageAgreesWithData(t *testing.T) {
	dir := referenceDir()
	page := string(forge.Must(os.ReadFile(filepath.Join(dir, pageFile))))
	if diff := cmp.Diff(forge.Must(render(dir)), page); diff != "" {
		t.Errorf("%s differs from %s; run: go run ./integration/bench -render\n%s", pageFile, dataFile, diff)
	}
	all := forge.Must(readResults(dir))
	for _, p := range new(bench).parts(0, 0) {
		r := all[p.name]
		if len(r.Rows) == 0 || r.Command == "" || r.Commit+r.PublishedIn == "" || r.Date == "" || r.Hardware == "" {
			t.Errorf("%s lacks figures, or their command, commit, date or hardware", p.name)
		}
		delete(all, p.name)
	}
	for name := range all {
		t.Errorf("%s has a result, but no benchmark", name)
	}
}

// A figure on the page has at least three rounds on a named processor.
func TestPageHasSoundFigures(t *testing.T) {
	all := forge.Must(readResults(referenceDir()))
	fewRounds := regexp.MustCompile(`-rounds [012]\b`)
	shown := marker.FindAllStringSubmatch(forge.Must(render(referenceDir())), -1)
	for _, found := range shown {
		r := all[found[1]]
		if fewRounds.MatchString(r.Command) || !regexp.MustCompile(`^\D.*, \d+ cores`).MatchString(r.Hardware) {
			t.Errorf("the page shows %s, on %s", r.Command, r.Hardware)
		}
	}
	if len(shown) == 0 {
		t.Error("the page has no table")
	}
}

// A run replaces its own table with its remarks, and changes nothing else on the page.
func TestRunReplacesItsResult(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(referenceDir())); err != nil {
		t.Fatal(err)
	}
	shown := forge.Must(forge.Must(readResults(dir))["replace"].selected("on a wiped member; the same against"))
	want := strings.Replace(forge.Must(render(dir)), shown.table(),
		"| Figure | Measured |\n|---|---|\n| on a wiped member | 2.0 s |\n| the same against | 3 |\n\n"+
			"`make bench`, on 2027-01-02 (one core).\n", 1)
	if err := keepResult(dir, "replace", result{
		Command: "make bench", Commit: "abc1234", Date: "2027-01-02", Hardware: "one core",
		Rows: []row{
			figure{what: "on a wiped member", target: "≤ 1 s", value: 2, format: "%.1f s"}.row(),
			figure{what: "the same against", target: "none", value: 3, format: "%.0f"}.row(),
		},
	}); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, forge.Must(render(dir))); diff != "" {
		t.Error(diff)
	}
}

func TestSelectedFigures(t *testing.T) {
	r := result{Rows: []row{{What: "time of a snapshot"}, {What: "memory"}, {What: "time of a restore"}}}
	got, err := r.selected("restore; memory")
	if err != nil || !cmp.Equal(got.Rows, r.Rows[1:]) {
		t.Errorf("got %v, %v", got.Rows, err)
	}
	if _, err := r.selected("memory; renamed"); err == nil {
		t.Error("a phrase that selects nothing is accepted")
	}
}

func TestMissingMarkers(t *testing.T) {
	for _, page := range []string{"", "<!-- bench a -->", "<!-- bench a -->\nprose\n<!-- bench b -->\n<!-- end -->"} {
		if got, err := fillBlock(page, "<!-- bench a -->", "table"); err == nil {
			t.Errorf("%q became %q, want an error", page, got)
		}
	}
}

func TestUnknownPart(t *testing.T) {
	if _, err := selectParts(new(bench).parts(0, 0), "fleet,flet"); err == nil || !strings.Contains(err.Error(), `"flet"`) {
		t.Errorf("got %v, want an error that names the part", err)
	}
}
