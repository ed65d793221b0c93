package tlscmd

import (
	"io"
	"testing"

	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
)

// run executes a command line without a configuration file.
func run(t *testing.T, stdout, stderr io.Writer, args ...string) fail.Code {
	env := session.Env{Stdout: stdout, Stderr: stderr}
	return command.NewTree(&command.Spec{Commands: []*command.Spec{Command()}}, env).Run(t.Context(), args...)
}
