package restorecmd

import (
	"context"
	"os"

	"etcd-steward/cmd/internal/drill"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/host/disk"
	"etcd-steward/restore/survivor"
)

// These commands are hidden. etcd and bbolt can end their process, and so each has one of its own.
const (
	serveName     = "survivor-etcd"
	checkerName   = "survivor-check"
	drillEtcdName = "drill-etcd"
)

// ownProgram returns a path that runs this program, also if its file was removed since it started.
func ownProgram() string {
	if path, err := os.Executable(); err == nil && disk.Exists(path) {
		return path
	}
	return "/proc/self/exe"
}

// Children returns the hidden commands that restores and drills start.
func Children() []*command.Spec {
	return []*command.Spec{{
		Name: serveName, Hidden: true, Args: "[MEMBER]", Summary: "replay the log of a copied data directory",
		RunBare: func(ctx context.Context, c *command.Call) error { return survivor.Serve(ctx, c.Arg(0)) },
	}, {
		Name: checkerName, Hidden: true, Args: "FILE", Summary: "print the damage of a db file",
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
