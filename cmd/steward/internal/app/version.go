package app

import (
	"context"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
	"etcd-steward/internal/version"
)

func versionCommand() *command.Spec {
	return &command.Spec{
		Name:    "version",
		Summary: "print the version",
		RunBare: func(_ context.Context, c *command.Call) error {
			v := version.Get()
			return c.Answer(v, func(p *term.Page) { p.Line("%s", v) })
		},
	}
}
