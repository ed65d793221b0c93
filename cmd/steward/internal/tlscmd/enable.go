package tlscmd

import (
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/membership/pki/rollout"
)

func enableCommand() *command.Spec {
	o := &rolloutOptions{name: rollout.Enable, observe: defaultObserve}
	return &command.Spec{
		Name: "enable", Args: "[PLAN]", Summary: "move a live cluster from plaintext or auto-TLS to mutual TLS",
		Help: `Run it where the CA of "steward tls init" is. It prints one command for the other masters. Each
member restarts three times, one at a time.`,
		Details: `Members restart with TLS beside plaintext, with TLS between peers, and with mutual TLS only.
API servers, stewardd and ETCDCTL_* lines are switched on the way. Other plaintext clients are named and
waited for. With --safe, no member is ever half switched.

Until plaintext is dropped, "steward plan rollback" undoes everything. After a crash, an error or Ctrl-C, the
same command resumes. The exit code is 3 if a write of the canary has failed.`,
		Examples: []string{"steward tls enable --identity key.txt"},
		Flags: o.restartFlags(
			command.Bool(&o.safe, "safe", "move peers to a second port for TLS"),
			command.Int(&o.peerPort, "peer-port", "peer `PORT` of --safe").DefaultText("the next one"),
			command.Bool(&o.unverified, "insecure-skip-tls-verify", "accept the self-signed certificates of --auto-tls")),
		Uses:    rolloutGroups,
		Changes: session.ChangesSystem, Infer: true,
		Run: o.run,
	}
}
