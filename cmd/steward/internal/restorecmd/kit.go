package restorecmd

import (
	"cmp"
	"context"

	"etcd-steward/backup/kit"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/term"
	"etcd-steward/restore/planner"
)

type kitOptions struct {
	planner.KitOptions
}

func kitCommand() *command.Spec {
	o := new(kitOptions)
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
			mapFlag(&o.KitOptions),
			command.Bool(&o.OthersStay, "others-stay", "the members that --map leaves out go on at their addresses"),
			caKeyFlag(&o.KitOptions),
			command.List(&o.Signed, "signed", "`FILES` with the certificates for the signing requests of an earlier run"),
		},
		Uses:      command.Reading | command.Asking | command.DryRun | command.Spool | command.State,
		Changes:   command.ChangesSystem,
		OnlyShows: func(*command.Call) bool { return o.Check },
		Run:       o.run,
	}
}

func mapFlag(o *planner.KitOptions) *command.Flag {
	return command.List(&o.Map, "map", "`LIST` of the members' new names and addresses: m1=n1@10.1.0.11,...")
}

func caKeyFlag(o *planner.KitOptions) *command.Flag {
	return command.List(&o.CAKeys, "ca-key", "`FILES` with private keys of authorities, to issue a node kit's certificates")
}

func (o *kitOptions) run(ctx context.Context, s *command.Session) error {
	if _, err := source.ChooseStore(ctx, s, source.Request{Use: source.Applying}); err != nil {
		return err
	}
	if s.Flags.AllowUnsigned != "" && o.ToMachine() {
		return s.Usage("--allow-unsigned needs --to DIR: an untrusted kit is never written to the machine")
	}
	if o.SetAside && !o.ToMachine() {
		return s.Usage("--set-aside cannot be combined with --to or --check")
	}
	if o.OthersStay && len(o.Map) == 0 {
		return s.Usage("--others-stay needs --map")
	}
	n := nodeWithKit(s, o.KitOptions)
	out, content, err := n.OpenKit(ctx)
	if err != nil {
		return err
	}
	if o.Check {
		return checkKit(ctx, s, out, content)
	}
	if s.Parent != nil && s.Flags.DryRun { // steward recover goes on at once
		err = cmp.Or(out.CheckSigned(), n.CheckEtcdProgram(content))
	}
	if o.SetAside && !s.Flags.DryRun {
		err = s.Confirm(ctx, "Stop etcd on this machine, and rename its data?")
		if err == nil {
			err = n.SetDataAside(ctx, content)
		}
	}
	if err != nil {
		return err
	}
	if out.Plan, err = n.PlanKit(content); err != nil {
		return err
	}
	if s.Flags.DryRun {
		if err := s.Answer(out, out.PrintPlan); err != nil {
			return err
		}
		s.Note("dry run: nothing was changed")
		return nil
	}
	if err := s.PreviewIf(!s.Flags.Yes && !n.Brief, out.PrintPlan); err != nil {
		return err
	}
	if err := s.Confirm(ctx, "Restore it to "+cmp.Or(out.Dir, "this machine")+"?"); err != nil {
		return err
	}
	if err := n.ExecuteKit(ctx, out, content); err != nil {
		return err
	}
	if out.Dir == "" && s.Parent == nil {
		out.Next = n.AfterKit(ctx, out.Map)
	}
	return s.Answer(out, out.PrintResult)
}

func checkKit(ctx context.Context, s *command.Session, out *planner.RestoredKit, content *kit.Kit) error {
	command.BoundMemory()
	scratch, err := s.SpoolDir()
	if err != nil {
		return err
	}
	more, err := nodeOf(s).CheckEncryption(ctx, out, content, scratch)
	if err != nil {
		return err
	}
	out.Problems = append(out.Problems, more...)
	if err := s.Answer(out, out.PrintCheck); err != nil || len(out.Problems) == 0 {
		return err
	}
	return command.Wanting("", "%s found in the node kit of %s",
		term.Counted(len(out.Problems), "problem", "problems"), out.Host)
}

// RestoreKitOfMember is `steward restore kit` as a part of `steward member add`, `replace` and `join`.
func RestoreKitOfMember(ctx context.Context, s *command.Session, r planner.Replacement) (bool, error) {
	return nodeOf(s).RestoreReplaced(ctx, r)
}
