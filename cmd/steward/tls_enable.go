package main

import (
	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/membership/pki/rollout"
)

func tlsEnableCommand() *cli.Command {
	return &cli.Command{
		Name:      "enable",
		Usage:     "move a live cluster from plaintext or auto-TLS to mutual TLS",
		ArgsUsage: "[PLAN]",
		Description: `Run it where the CA is. It prints one command for the other masters. Each member restarts
three times, one at a time: with TLS beside plaintext, with TLS between peers, and with mutual TLS only. API
servers, stewardd and ETCDCTL_* lines are switched on the way. Other plaintext clients are named and waited
for. Until plaintext is dropped, ` + "`steward plan rollback`" + ` undoes everything. After a crash, an error
or Ctrl-C, the same command resumes. The exit code is 3 if a write of the canary has failed.

   steward tls init --recipient age1...
   steward tls enable --identity key.txt
   steward tls enable --identity key.txt --safe`,
		Flags: rolloutFlags(append(restartFlags(),
			command.BoolFlag("safe", "move peers to a second port, so that no member is ever half switched"),
			&cli.IntFlag{
				Name: "peer-port", Usage: "second peer `PORT` of --safe",
				DefaultText: "the next one",
			},
			command.BoolFlag("insecure-skip-tls-verify", "accept the self-signed certificates of --auto-tls"))...),
		Action: rolloutAction(rollout.Enable),
	}
}
