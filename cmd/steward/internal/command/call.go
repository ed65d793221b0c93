package command

import (
	"context"
	"io"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/internal/input"
)

// Call is one run of a command: its session, with the flags and arguments that are the command's own.
type Call struct {
	*session.Session
	Arguments []string

	tree *Tree
	spec *Spec
	help helpLevel
	// points are those that the command has parsed.
	points []typedPoint
}

// Arg returns an argument; "" if it is missing.
func (c *Call) Arg(i int) string {
	if i >= len(c.Arguments) {
		return ""
	}
	return c.Arguments[i]
}

// Print writes a text of the program's own to standard output, whatever -o says.
func (c *Call) Print(text string) error {
	_, err := io.WriteString(c.tree.base.Stdout, text)
	return err
}

// ReadFile returns the text of the file that a flag names, or of standard input.
func (c *Call) ReadFile(ctx context.Context, flag *string, limit int64) (string, error) {
	raw, err := input.ReadArgument(ctx, *flag, c.Stdin, limit)
	if err != nil {
		return "", c.Usage("%s: %w", c.FlagName(flag), err)
	}
	return string(input.Text(raw)), nil
}
