package main

import (
	"errors"
	"os"

	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/internal/daemon"
	"etcd-steward/cmd/internal/daemon/notify"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
)

func testNotifyCommand(file cli.Flag) *cli.Command {
	return &cli.Command{
		Name: "test-notify", Usage: "send a test message to every notification URL",
		Flags: []cli.Flag{file}, OnUsageError: usageError(hint.F("{stewardd test-notify --help}")),
		Action: func(c *cli.Context) error {
			if c.NArg() > 0 { // not quoted: it may be a URL
				return fail.New(fail.Usage, errors.New("test-notify takes no arguments"),
					"write the URLs to /etc/steward/credentials/notify-urls")
			}
			return daemon.SendTestMessage(c.Context, configPath(c), c.App.Writer)
		},
	}
}

func deliverCommand() *cli.Command {
	return &cli.Command{
		Name: notify.ChildCommand, Hidden: true, Usage: "send the notification on standard input",
		Action: func(c *cli.Context) error { return notify.Child(os.Stdin, c.App.Writer) },
	}
}
