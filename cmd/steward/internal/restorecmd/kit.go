package restorecmd

import (
	"context"

	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/restore/planner"
)

func kitCommand() *command.Spec {
	o := new(planner.KitOptions)
	return &command.Spec{
		Name: "kit", Summary: "put a master's certificates and files on an empty machine",
		Help: `Restores certificates, configurations and manifests, and starts what ran on that host, except
for etcd, which waits for data. Then it prints what is missing, and the next command.`,
		Details: `The kit must be signed by its host. It changes only the places of etcd, Kubernetes and the
container runtime, and keeps the files that it replaces. Expired certificates are issued again; without the
key of their authority, signing requests are written.

With --to DIR, it only writes everything below an empty directory. With --map, the kit is rewritten for other
names and addresses; the command is the same on all new machines. See docs/restore/new-machines.md.`,
		Examples: []string{
			`steward restore kit --host m2 --dry-run --store s3://backups/prod \
  --identity steward-identity.txt`,
			"steward restore kit --map m1=n1@10.1.0.11,m2=n2@10.1.0.12,m3=n3@10.1.0.13",
		},
		Flags: []*command.Flag{
			command.String(&o.Host, "host", "`NAME` of the host whose kit is restored").DefaultText("this machine's"),
			command.String(&o.ID, "id", "`ID` of an older version").DefaultText("the newest"),
			command.String(&o.To, "to", "write to an empty `DIR` instead of the machine"),
			command.Bool(&o.Check, "check",
				"only check whether this kit and the newest backup can restore an empty machine"),
			command.Bool(&o.SetAside, "set-aside", "first stop this machine's etcd, and rename its data"),
			mapFlag(o),
			command.Bool(&o.OthersStay, "others-stay", "the members that --map leaves out go on at their addresses"),
			caKeyFlag(o),
			command.List(&o.Signed, "signed", "`FILES` with the certificates for the signing requests of an earlier run"),
		},
		Uses:      command.Reading | command.Asking | command.DryRun | command.Spool | command.State,
		Operation: restores.KitOperation.Unless(&o.Check),
		Run:       func(ctx context.Context, s *command.Call) error { return restores.Kit(ctx, s.Session, *o) },
	}
}

func mapFlag(o *planner.KitOptions) *command.Flag {
	return command.List(&o.Map, "map", "`LIST` of the members' new names and addresses: m1=n1@10.1.0.11,...")
}

func caKeyFlag(o *planner.KitOptions) *command.Flag {
	return command.List(&o.CAKeys, "ca-key", "`FILES` with private keys of authorities, to issue a node kit's certificates")
}
