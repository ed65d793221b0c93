package restores

import (
	"cmp"
	"context"

	"etcd-steward/backup/kit"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/internal/term"
	"etcd-steward/restore/planner"
)

// KitOperation is that of [Kit].
var KitOperation = session.Operation{Command: "restore kit", Changes: session.ChangesSystem, NoEtcd: true}

// Kit puts a master's certificates and files on this machine, or checks them.
func Kit(ctx context.Context, s *session.Session, o planner.KitOptions) error {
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
	n := nodeWithKit(s, o)
	out, content, err := n.OpenKit(ctx)
	if err != nil {
		return err
	}
	if o.Check {
		return checkKit(ctx, s, out, content)
	}
	if s.IsStep() && s.Flags.DryRun { // a recovery goes on at once, and starts etcd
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
	if out.Dir == "" && !s.IsStep() {
		out.Next = n.AfterKit(ctx, out.Map)
	}
	return s.Answer(out, out.PrintResult)
}

func checkKit(ctx context.Context, s *session.Session, out *planner.RestoredKit, content *kit.Kit) error {
	session.BoundMemory()
	scratch, err := s.SpoolDir()
	if err != nil {
		return err
	}
	more, err := NodeOf(s).CheckEncryption(ctx, out, content, scratch)
	if err != nil {
		return err
	}
	out.Problems = append(out.Problems, more...)
	if err := s.Answer(out, out.PrintCheck); err != nil || len(out.Problems) == 0 {
		return err
	}
	return session.Wanting("", "%s found in the node kit of %s",
		term.Counted(len(out.Problems), "problem", "problems"), out.Host)
}
