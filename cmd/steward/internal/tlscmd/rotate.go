package tlscmd

import (
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/membership/pki/rollout"
)

func rotateCommand() *command.Spec {
	return &command.Spec{
		Name: "rotate", Summary: "replace the certificates or the CA of a live cluster",
		Commands: []*command.Spec{rotateLeafCommand(), rotateCACommand()},
	}
}

func sideFlag(side *string) *command.Flag {
	return command.String(side, "only", "rotate one `SIDE`, peer or client, if each has its own CA")
}

func rotateLeafCommand() *command.Spec {
	o := &rolloutOptions{name: rollout.RotateLeaf}
	return &command.Spec{
		Name: "leaf", Args: "[PLAN]", Summary: "replace the keys and certificates of all masters, without restarts",
		Help: `Run it where the CA is. It prints one command for the other masters. If certificates have
expired already, use "steward tls recover".`,
		Details: `Each master creates its own keys, swaps them in, and checks them with new connections. After
a crash, an error or Ctrl-C, the same command resumes. The exit code is 3 if a write of the canary has
failed.`,
		Examples: []string{
			"steward tls rotate leaf --identity key.txt",
			"steward tls rotate leaf --ca company-ca.pem --csr-dir requests",
		},
		Flags:   o.flags(sideFlag(&o.only)),
		Uses:    rolloutGroups,
		Changes: session.ChangesSystem, Infer: true,
		Run: o.run,
	}
}

func rotateCACommand() *command.Spec {
	o := &rolloutOptions{name: rollout.RotateCA, observe: defaultObserve}
	return &command.Spec{
		Name: "ca", Args: "[PLAN]", Summary: "move all masters to a new CA",
		Help: `Run it where the new CA is. It prints one command for the other masters. Each member restarts
three times and each API server twice, one at a time.`,
		Details: `All trust both CAs, then get new certificates, then distrust the old CA, whose key is not
needed. Clients with their own files are listed, and need two confirmations that --yes does not give.

Until the plan is done, "steward plan rollback" undoes it. After a crash, an error or Ctrl-C, the same command
resumes. The exit code is 3 if a write of the canary has failed.`,
		Examples: []string{
			"steward tls init new-ca --recipient age1...",
			"steward tls rotate ca --ca new-ca --identity key.txt",
		},
		Flags: o.restartFlags(sideFlag(&o.only),
			command.String(&o.retire, "retire", "also distrust the CA in `FILE`, which issued no present certificate")),
		Uses:    rolloutGroups,
		Changes: session.ChangesSystem, Infer: true,
		Run: o.run,
	}
}
