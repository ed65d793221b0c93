package membercmd

import (
	"context"
	"strings"

	"etcd-steward/cmd/internal/operation/members"
	"etcd-steward/cmd/internal/operation/plans"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/plancmd"
	"etcd-steward/membership"
)

func addCommand() *command.Spec {
	o, voter := new(members.Options), false
	return &command.Spec{
		Name: "add", Operation: members.AddOperation,
		Summary: "add a member as a learner, and promote it once it has caught up",
		Help: `On the new machine, this command does everything, and needs no store. Elsewhere, it prints a
command for the new machine and waits for it. After an interruption, the same command resumes.`,
		Details: `Nothing is changed before the machine has been checked and a verified backup was taken. A
learner that makes no progress is removed again. Ctrl-C on another machine than the new one rolls the
addition back, unless the new member has started. An empty machine is offered its node kit first.`,
		Examples: []string{"steward member add m4 https://10.0.0.4:2380 --endpoints https://m1:2379"},
		Flags: newcomerFlags(o,
			command.Bool(&voter, "voter", "add a voter at once: it counts for the quorum before it has any data")),
		Uses:      changeGroups | command.Opening,
		Preserves: true,
		Run: func(ctx context.Context, s *command.Call) error {
			return members.Add(ctx, s.Session, *o,
				membership.Newcomer{Name: s.Arg(0), PeerURL: s.Arg(1), Voter: voter})
		},
	}
}

func joinCommand() *command.Spec {
	var join plans.JoinOptions
	var kind members.Kind
	return &command.Spec{
		Name: "join", Operation: members.JoinOperation,
		Summary: "on the new machine: become the member that a plan adds",
		Help: `Checks this machine and waits until it has been added. Then it configures etcd, starts it and
waits until it serves. After an error, a reboot or Ctrl-C, the same command resumes.`,
		Details: `The checks cover etcd's version, data directory, ports, certificates, clock and disk. etcd is
configured where it reads its settings, and a copy of the old file is kept. An empty machine gets certificates
from the plan or from its node kit. See docs/restore/new-machines.md.`,
		Examples: []string{"steward member join member-add-0123456789abcdef --store s3://backups/prod"},
		Flags:    append(plancmd.JoinFlags(&join), joiningFlags(&kind)...),
		Uses:     command.Reading | command.Etcd | command.Asking | command.State,
		Run: func(ctx context.Context, s *command.Call) error {
			return members.Join(ctx, s.Session, s.Arg(0), join, kind)
		},
	}
}

func replaceCommand() *command.Spec {
	o, r := new(members.Options), membership.Replacement{}
	return &command.Spec{
		Name: "replace", Operation: members.ReplaceOperation,
		Summary: "replace a dead member, at the same or at a new address",
		Help: `MEMBER is an ID, a name or a URL. The old member is removed, and the new one added as a
learner and promoted. On the new machine, this command does everything, and needs no store.`,
		Details: `Elsewhere, it prints a command for the new machine and waits for it. After an interruption,
the same command resumes. A member that still answers is replaced only with --force REASON. The new machine
then replaces its members of its other etcds too, unless --etcd or --endpoints selects one. An empty
machine is offered its node kit first.`,
		Examples: []string{
			"steward member replace m3",
			"steward member replace m3 --peer-url https://10.0.0.9:2380",
		},
		Flags: newcomerFlags(o,
			command.String(&r.PeerURL, "peer-url", "peer `URL` of the new member (default: that of the old one)"),
			command.String(&r.Name, "name", "`NAME` of the new member (default: that of the old one)")),
		Uses: changeGroups | command.Opening,
		Run: func(ctx context.Context, s *command.Call) error {
			r.Who = s.Arg(0)
			return members.Replace(ctx, s.Session, *o, r)
		},
	}
}

func removeCommand() *command.Spec {
	o := new(members.Options)
	return &command.Spec{
		Name: "remove", Aliases: []string{"rm"}, Operation: members.RemoveOperation,
		Summary: "remove a member",
		Help: `MEMBER is a hexadecimal ID, a name or a URL. If it is the leader, the leadership is moved
first. On the member's machine, etcd is stopped and kept from starting, and its data is renamed. That happens
at once on this machine; for another one, it says what is left to do. A member in a pod keeps its data, and stays
out while that pod lives.`,
		Examples: []string{
			"steward member remove m3",
			`steward member remove 8e9e05c52164694d --force "m3 is sold"`,
		},
		Flags: []*command.Flag{plancmd.ForceFlag(&o.Force)},
		Uses:  changeGroups,
		Run: func(ctx context.Context, s *command.Call) error {
			return members.Remove(ctx, s.Session, *o, s.Arg(0))
		},
	}
}

func promoteCommand() *command.Spec {
	o := new(members.Options)
	return &command.Spec{
		Name: "promote", Operation: members.PromoteOperation,
		Summary: "promote a learner to a voter once it has caught up",
		Help: `Waits until the learner has caught up with the leader completely, which is stricter than etcd's
own rule. Then it promotes the learner and compares the data of all members.`,
		Examples:  []string{"steward member promote m4"},
		Flags:     []*command.Flag{plancmd.ForceFlag(&o.Force)},
		Uses:      changeGroups,
		Preserves: true,
		Run: func(ctx context.Context, s *command.Call) error {
			return members.Promote(ctx, s.Session, *o, s.Arg(0))
		},
	}
}

func updateCommand() *command.Spec {
	o, to := new(members.Options), membership.Address{}
	return &command.Spec{
		Name: "update", Operation: members.UpdateOperation,
		Summary: "change the peer URL of a member",
		Usage:   "steward member update MEMBER PEER_URL [--client-url URL] [flags]",
		Help: `For a member whose address has changed and whose data is intact. Separate several URLs with
commas. On the member's machine, etcd's configuration is changed and etcd is restarted. That happens at once
on this machine; another one needs a shared store, and its command is printed.`,
		Details: `If the only member cannot start because its machine has a new IP address, the command first
replaces that address in the machine's settings and certificates, and starts etcd.`,
		Examples: []string{
			"steward member update m1 https://10.0.0.1:2380",
			`steward member update m1 https://10.0.0.1:2380 \
  --client-url https://10.0.0.1:2379`,
		},
		Flags: []*command.Flag{
			command.LooseList(&to.ClientURLs, "client-url", "`URL` that the member advertises to clients (default: unchanged)"),
			plancmd.ForceFlag(&o.Force),
		},
		Uses: changeGroups,
		Run: func(ctx context.Context, s *command.Call) error {
			to.PeerURLs = strings.Split(s.Arg(1), ",")
			return members.Update(ctx, s.Session, *o, s.Arg(0), to)
		},
	}
}

func moveLeaderCommand() *command.Spec {
	return &command.Spec{
		Name: "move-leader", Operation: members.MoveLeaderOperation,
		Summary: "move the leadership to another voter",
		Help: `Without MEMBER, the voter that has applied the most entries becomes the leader. The command
waits until all members have followed the new leader for some seconds.`,
		Examples:  []string{"steward member move-leader m2"},
		Uses:      command.Etcd,
		Preserves: true,
		Run: func(ctx context.Context, s *command.Call) error {
			return members.MoveLeader(ctx, s.Session, s.Arg(0))
		},
	}
}

func joiningFlags(k *members.Kind) []*command.Flag {
	return []*command.Flag{
		command.Bool(&k.SetAside, "set-aside", "stop an etcd of another cluster, and rename data that is in the way"),
		command.String(&k.Image, "image", "`IMAGE` of etcd, on a kubelet's machine without etcd's manifest"),
	}
}

// newcomerFlags are those of a change that adds a member.
func newcomerFlags(o *members.Options, own ...*command.Flag) []*command.Flag {
	return append(append(joiningFlags(&o.Kind), own...),
		command.Bool(&o.NoWait, "no-wait", "leave the plan open for the new machine, and resume it later"),
		plancmd.ForceFlag(&o.Force))
}
