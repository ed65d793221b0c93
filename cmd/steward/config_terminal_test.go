package main

import (
	"errors"
	"strings"
	"testing"
	"time"

	"etcd-steward/integration/lab"
)

// TestConfigOnATerminal checks that only -o wide shows the defaults there.
func TestConfigOnATerminal(t *testing.T) {
	t.Parallel()
	for _, flags := range [][]string{nil, {"-o", "wide"}} {
		cmd, keyboard, seen := onTerminal(t, []string{"STEWARD_CONFIG="},
			append([]string{"config", "show", "--store", "file:///srv/b"}, flags...)...)
		if err := cmd.Wait(); err != nil {
			t.Fatalf("%v:\n%s", err, seen())
		}
		if _, err := keyboard.WriteString("THE END\n"); err != nil {
			t.Fatal(err)
		}
		lab.Eventually(t, time.Minute, "the terminal echoes after the output", func() error {
			if !strings.Contains(seen(), "THE END") {
				return errors.New(seen())
			}
			return nil
		})
		has := func(text string) bool { return strings.Contains(seen(), text) }
		if isWide := flags != nil; !has("file:///srv/b") || has("retention.") != isWide || has("-o wide") == isWide {
			t.Errorf("with %v:\n%s", flags, seen())
		}
	}
}
