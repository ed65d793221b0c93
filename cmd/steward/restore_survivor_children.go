package main

import (
	"os"

	"github.com/urfave/cli/v2"

	"etcd-steward/internal/host/disk"
	"etcd-steward/restore/survivor"
)

// These commands are hidden. etcd and bbolt can end their process, and so each has one of its own.
const (
	serveName   = "survivor-etcd"
	checkerName = "survivor-check"
)

// ownProgram returns a path that runs this program, also if its file was removed since it started.
func ownProgram() string {
	if path, err := os.Executable(); err == nil && disk.Exists(path) {
		return path
	}
	return "/proc/self/exe"
}

func survivorEtcdCommand() *cli.Command {
	return &cli.Command{
		Name: serveName, Hidden: true, Usage: "replay the log of a copied data directory",
		Action: func(c *cli.Context) error { return survivor.Serve(c.Context, c.Args().First()) },
	}
}

func survivorCheckCommand() *cli.Command {
	return &cli.Command{
		Name: checkerName, Hidden: true, Usage: "print the damage of a db file",
		Action: func(c *cli.Context) error {
			return survivor.CheckDatabase(c.Context, c.Args().First(), c.App.Writer)
		},
	}
}
