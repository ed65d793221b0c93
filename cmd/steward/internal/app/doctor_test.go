package app

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"etcd-steward/internal/host/doctor"
)

// TestDoctorNamesCommands checks that every steward command in the doctor's advice exists.
func TestDoctorNamesCommands(t *testing.T) {
	root := Tree(Options{}).Root
	named := regexp.MustCompile(`steward ([a-z-]+)(?: ([a-z-]+))?`)
	n := 0
	for _, s := range doctor.Signatures {
		for _, next := range s.Next {
			for _, m := range named.FindAllStringSubmatch(next.String(), -1) {
				n++
				c := root.Find(m[1])
				if c == nil || len(c.Commands) > 0 && c.Find(m[2]) == nil {
					t.Errorf("%s: no command in %q", s.ID, next)
				}
			}
		}
	}
	if n < 40 {
		t.Errorf("only %d commands are named", n)
	}
}

// TestDoctorNextIsTyped checks that a shell accepts the first step of every finding as printed: without
// placeholders, and with explanations in comments only.
func TestDoctorNextIsTyped(t *testing.T) {
	unknown, err := doctor.Read(t.Context(), strings.NewReader("panic: the moon is full"), time.Now())
	if err != nil || len(unknown.Found) != 1 {
		t.Fatalf("got %+v, %v", unknown, err)
	}
	next := map[string]string{doctor.UnknownID: unknown.Found[0].Next[0].String()}
	for _, s := range doctor.Signatures {
		next[s.ID] = s.Next[0].String()
	}
	placeholder := regexp.MustCompile(`\b[A-Z][A-Z_]+\b`)
	seen := map[string]bool{}
	for id, typed := range next {
		if seen[typed] {
			continue
		}
		seen[typed] = true
		typed, _, _ := strings.Cut(typed, "  #")
		if placeholder.MatchString(typed) || strings.Contains(typed, ": ") {
			t.Errorf("%s: %q cannot be typed", id, typed)
		}
		if out, err := exec.CommandContext(t.Context(), "/bin/sh", "-n", "-c",
			typed).CombinedOutput(); err != nil {
			t.Errorf("%s: a shell rejects %q: %v: %s", id, typed, err, out)
		}
		words := strings.Fields(typed)
		if words[0] != "steward" {
			if !slices.Contains([]string{"ip", "ss", "df", "dmesg", "journalctl", "timedatectl", "systemctl"},
				words[0]) {
				t.Errorf("%s: %q is not a command", id, words[0])
			}
			continue
		}
		if _, err := Tree(Options{}).Parse(words[1:]...); err != nil {
			t.Errorf("%s: %s: %v", id, typed, err)
		}
	}
}
