package command

import (
	"context"
	"flag"
	"io"
	"testing"

	"github.com/urfave/cli/v2"
)

// TestYAMLAsks checks that kube get -o yaml is not taken for -o json, which never asks for an identity.
func TestYAMLAsks(t *testing.T) {
	for command, want := range map[string]bool{"kube get": false, "backup list": true} {
		flags := flag.NewFlagSet(command, flag.ContinueOnError)
		flags.String("output", "yaml", "")
		cc := cli.NewContext(&cli.App{Writer: io.Discard, ErrWriter: io.Discard}, flags, nil)
		cc.Command = &cli.Command{HelpName: "steward " + command}
		var got bool
		err := Action(func(_ context.Context, c *Call) error {
			got = c.JSON()
			return nil
		})(cc)
		if err != nil || got != want {
			t.Errorf("%s -o yaml writes JSON: %t, %v", command, got, err)
		}
	}
}
