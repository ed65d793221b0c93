// Command steward backs up etcd clusters, verifies and restores the backups, and changes members. People type
// it, so every failure is one sentence and, where there is one, the next command to type. It keeps no state:
// the repository does.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
)

func main() { os.Exit(int(run(os.Args, os.Stdin, os.Stdout, os.Stderr))) }

// run is main with its streams as arguments. It returns the exit code.
func run(args []string, stdin io.Reader, stdout, stderr io.Writer) fail.Code {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()
	// The first signal requests an orderly end. The second one kills.
	defer context.AfterFunc(ctx, stop)()

	app := newApp(stdin, stdout, stderr)
	args, err := command.Arrange(app, args)
	if err == nil {
		err = app.RunContext(ctx, args)
	}
	if err == nil {
		return fail.OK
	}
	return command.Explain(stderr, err, ctx.Err() != nil)
}
