package main

import (
	"github.com/urfave/cli/v2"

	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/membership/pki/rollout"
)

func tlsRotateGroup() *cli.Command {
	return command.Group("tls rotate", "replace the certificates or the CA of a live cluster",
		tlsRotateLeafCommand(), tlsRotateCACommand())
}

func sideFlag() cli.Flag {
	return command.TextFlag("only", "rotate one `SIDE`, peer or client, if each has its own CA")
}

func tlsRotateLeafCommand() *cli.Command {
	return &cli.Command{
		Name:      "leaf",
		Usage:     "replace the keys and certificates of all masters, without restarts",
		ArgsUsage: "[PLAN]",
		Description: `Run it where the CA is. It prints one command for the other masters. Each creates its own
keys, swaps them in, and checks them with new connections. After a crash, an error or Ctrl-C, the same command
resumes. The exit code is 3 if a write of the canary has failed. If certificates have expired already, use ` +
			"`steward tls recover`" + `.

   steward tls rotate leaf --identity key.txt
   steward tls rotate leaf --ca company-ca.pem --csr-dir requests`,
		Flags:  rolloutFlags(sideFlag()),
		Action: rolloutAction(rollout.RotateLeaf),
	}
}

func tlsRotateCACommand() *cli.Command {
	return &cli.Command{
		Name:      "ca",
		Usage:     "move all masters to a new CA",
		ArgsUsage: "[PLAN]",
		Description: `Run it where the new CA is; the old CA's key is not needed. It prints one command for the
other masters. All trust both CAs, then get new certificates, then distrust the old CA. Each member restarts
three times and each API server twice, one at a time. Clients with their own files are listed, and need two
confirmations that --yes does not give. Until the plan is done, ` + "`steward plan rollback`" + ` undoes it.
After a crash, an error or Ctrl-C, the same command resumes. The exit code is 3 if a write of the canary has
failed.

   steward tls init new-ca --recipient age1...
   steward tls rotate ca --ca new-ca --identity key.txt`,
		Flags: rolloutFlags(append(restartFlags(), sideFlag(),
			command.TextFlag("retire", "also distrust the CA in `FILE`, which issued no present certificate"))...),
		Action: rolloutAction(rollout.RotateCA),
	}
}
