package main

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/fail"
)

// TestEveryFlagNeedsItsValue passes every flag of every command without a value, with a blank one, and
// before every other flag.
func TestEveryFlagNeedsItsValue(t *testing.T) {
	a, checked := app(io.Discard, io.Discard), 0
	for _, c := range append([]*cli.Command{{Flags: a.Flags}}, a.Commands...) {
		for _, f := range c.Flags {
			if !f.(cli.DocGenerationFlag).TakesValue() {
				continue
			}
			checked++
			flag := "--" + f.Names()[0]
			lines := [][]string{{flag}, {flag, " "}, {flag + "=,"}, {flag, "--"}, {flag, "-h"}}
			if flag != "--config" {
				lines = append(lines, []string{flag, ""}, []string{flag + "="})
			}
			for _, other := range c.Flags {
				lines = append(lines, []string{flag, "--" + other.Names()[0]})
			}
			for _, line := range lines {
				line = slices.Concat(strings.Fields(c.Name), line)
				err := checkArguments(a, line)
				if fail.ExitCode(err) != fail.Usage || !strings.HasPrefix(err.Error(), flag+" ") {
					t.Errorf("%q: got %v", line, err)
				}
			}
			if err := checkArguments(a, append(strings.Fields(c.Name), flag, "value")); err != nil {
				t.Errorf("%s %s value: %v", c.Name, flag, err)
			}
		}
	}
	if checked < 10 {
		t.Errorf("only %d flags were checked", checked)
	}
}
