package setupcmd

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/cmd/internal/setup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/recovercmd/local"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/input"
	"etcd-steward/internal/term"
)

// applyCard is `steward setup --from-card`. Like a pasted card, it replaces no file.
func applyCard(ctx context.Context, c *command.Call, path string) error {
	text, err := input.ReadArgument(ctx, path, c.Stdin, input.MaxFile)
	if err != nil {
		return err
	}
	files, err := setup.ReadCard(text)
	if err != nil {
		return fail.New(fail.Usage, fmt.Errorf("%s: %w", path, err),
			hint.F("a master that is left prints it again: {steward setup --card}"))
	}
	m, result := setup.Machine{Root: "/", Now: time.Now()}, setupResult{DryRun: c.Flags.DryRun}
	changes, err := m.Compare(files)
	if err != nil {
		return err
	}
	for _, change := range changes {
		switch change.Action {
		case setup.Replace:
			return fail.Refused(fmt.Errorf("%s exists, and differs from the card", change.Path),
				hint.F("to use the card instead, first: %s", hint.MoveAside(change.Path)))
		case setup.Create:
			result.Files, result.Changed = append(result.Files, change), true
		default: // setup has given it to the daemon
		}
	}
	if !result.DryRun {
		err = m.Apply(result.Files)
	}
	// After `kubeadm join`, nothing else would tell `steward recover` that this master is new.
	isMember := c.Machine().Owner == nil && c.Machine().HasMember()
	if err == nil && result.Changed && !result.DryRun && isMember {
		err = local.NoteCard(c)
	}
	if err != nil {
		return err
	}
	return c.Answer(result, func(p *term.Page) {
		for _, f := range result.Files {
			p.Line("%s %s", f.Action, f.Path)
		}
		if result.DryRun {
			p.Line("dry run: nothing was changed")
			return
		}
		p.Line("next, whether or not other masters still work: %s", hint.F("{steward recover}"))
	})
}
