package main

import (
	"context"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/internal/version"
)

func versionCommand() *cli.Command {
	return &cli.Command{
		Name:  "version",
		Usage: "print the version",
		Action: command.Action(func(_ context.Context, c *command.Call) error {
			v := version.Get()
			return c.Answer(v, func(p *term.Page) { p.Line("%s", v) })
		}),
	}
}
