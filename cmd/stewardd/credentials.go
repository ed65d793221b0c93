package main

import (
	"fmt"
	"os"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/config"
)

// copyCredentialsCommand is what stewardd-secrets.service runs.
func copyCredentialsCommand() *cli.Command {
	return &cli.Command{
		Name: "copy-credentials", Hidden: true, Usage: "copy the unit's credentials, for systemd before 247",
		Action: func(c *cli.Context) error {
			if os.Getenv("CREDENTIALS_DIRECTORY") != "" {
				return nil // systemd passes them itself
			}
			return config.CopyCredentials("/", func(err error) {
				_, _ = fmt.Fprintln(c.App.ErrWriter, "stewardd: warning:", err)
			})
		},
	}
}
