package restorecmd

import (
	"context"

	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/drill"
	"etcd-steward/restore/survivor"
)

// Command returns `steward restore`. With flags and no command, it restores this machine's data directory.
func Command() *command.Spec {
	g := dataDirCommand()
	g.Name, g.Summary = "restore", "restore a whole cluster by plan, or one member offline"
	g.Usage = `steward restore COMMAND [flags] [arguments]
steward restore --to-time TIME [flags]`
	g.Help, g.Details, g.Examples = "The second form is the same as `steward restore data-dir`.", "", nil
	g.Commands = []*command.Spec{
		planCommand(), runCommand(), statusCommand(), rollbackCommand(), dataDirCommand(), verifyCommand(),
		survivorCommand(), kitCommand(),
	}
	return g
}

const drillEtcdName = "drill-etcd"

// Children returns the hidden commands that restores and drills start. etcd and bbolt can end their process,
// and so each has one of its own.
func Children() []*command.Spec {
	return []*command.Spec{{
		Name: source.ServeName, Hidden: true, Args: "[MEMBER]", Summary: "replay the log of a copied data directory",
		RunBare: func(ctx context.Context, c *command.Call) error { return survivor.Serve(ctx, c.Arg(0)) },
	}, {
		Name: source.CheckerName, Hidden: true, Args: "FILE", Summary: "print the damage of a db file",
		RunBare: func(ctx context.Context, c *command.Call) error {
			return survivor.CheckDatabase(ctx, c.Arg(0), c.Stdout)
		},
	}, {
		Name: drillEtcdName, Hidden: true, Args: "REVISION", Summary: "serve the data directory of a drill",
		RunBare: func(ctx context.Context, c *command.Call) error {
			return drill.Serve(ctx, c.Arg(0), c.Stdout)
		},
	}}
}
