package doctor

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// ofK0s returns a line as k0s logs it for one of its programs.
func ofK0s(component, line string) string {
	return `Feb 28 03:26:52 m1 k0s[77]: time="2026-02-28 03:26:52" level=info msg=` + strconv.Quote(line) +
		" component=" + component + " stream=stderr"
}

// TestSharedJournal: a log shows the same problems in a distribution's journal as alone, and none if another
// program there has written its lines.
func TestSharedJournal(t *testing.T) {
	files, err := filepath.Glob("testdata/*.log")
	if err != nil || len(files) < 10 {
		t.Fatalf("%d logs: %v", len(files), err)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		wrapped := each(string(text), func(l string) string { return ofK0s("etcd", l) })
		if got, want := ids(read(t, wrapped)), ids(read(t, string(text))); !slices.Equal(got, want) {
			t.Errorf("%s under k0s: found %v, want %v", file, got, want)
		}
		for _, other := range []func(string) string{
			func(l string) string { return ofK0s("kube-controller-manager", l) },
			func(l string) string {
				return "Feb 28 03:26:52 m1 k3s[77]: E0228 03:26:52.749781 77 plugins.go:580] " + l
			},
			func(l string) string {
				return `m1 rke2[77]: time="2026-02-28T03:26:52Z" level=error msg=` + strconv.Quote(l)
			},
		} {
			if journal := each(string(text), other); len(read(t, journal).Found) > 0 {
				first, _, _ := strings.Cut(journal, "\n")
				t.Errorf("%s: found %v in lines like %.120s", file, ids(read(t, journal)), first)
			}
		}
	}
}

// TestK0sJoin: the first controller has no quorum until the second one runs. That counts only if it lasts.
func TestK0sJoin(t *testing.T) {
	journal := func(seconds int) string {
		var b strings.Builder
		log := func(second int, message string) {
			at := time.Date(2026, 2, 28, 3, 0, second, 0, time.UTC).Format(time.RFC3339)
			line := ofK0s("etcd", `{"level":"info","ts":"`+at+`","msg":"`+message+`"}`)
			b.WriteString(strings.Replace(line, "Feb 28 03:26:52", at, 1) + "\n")
		}
		log(0, "ready to serve client requests")
		log(10, "added member")
		for second := range seconds {
			log(12+second, "db7e56acd2e2150 is starting a new election at term 2")
		}
		log(12+seconds, "raft.node: db7e56acd2e2150 elected leader db7e56acd2e2150 at term 3")
		return b.String()
	}
	if got := ids(read(t, journal(10))); len(got) > 0 {
		t.Errorf("an ordinary join shows %v", got)
	}
	if got := ids(read(t, journal(300))); !slices.Contains(got, "elections-fail") {
		t.Errorf("a join of five minutes shows %v", got)
	}
}

// TestStepsAreCommands: a distribution's advice replaces only the commands in braces.
func TestStepsAreCommands(t *testing.T) {
	for _, s := range Signatures {
		for _, step := range s.Next {
			if strings.Contains(step.String(), "steward member replace") && !step.Has("member replace") {
				t.Errorf("%s: %s", s.ID, step)
			}
		}
	}
}
