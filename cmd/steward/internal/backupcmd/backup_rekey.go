package backupcmd

import (
	"cmp"
	"context"
	"strings"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup/rekey"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/screen"
	"etcd-steward/internal/term"
)

func BackupRekeyCommand() *cli.Command {
	return &cli.Command{
		Name:      "rekey",
		Usage:     "write the repository to another location, for other age recipients",
		UsageText: "steward backup rekey --to URL --identity FILE [flags]",
		Description: `Gives every backup, segment and node kit a new age header for the configured recipients, or those of --recipient. The data are not encrypted
again, and the old repository is only read. The new location must be empty. Repeat the command to resume, or to add newer backups.
This machine signs the new objects: pin its key before you use them.

The file keys stay the same. An old identity still decrypts every object whose old header its holder has seen. docs/backup/copies.md has the whole procedure.

   steward backup rekey --to s3://backups/etcd-2 --identity old.txt --identity new.txt --recipient age1...`,
		Flags:  append(targetFlags(), command.SpoolFlag()),
		Action: command.Configured(backupRekey),
	}
}

func backupRekey(ctx context.Context, s *command.Session) (err error) {
	if s.String("to") == "" {
		return s.Usage("missing flag: --to URL (stored objects are never changed, so rekey writes new ones)")
	}
	o := rekey.Options{Progress: s.Bars.Update}
	if o.Recipients, err = s.Config.Recipients(); err != nil {
		return err
	}
	if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil {
		return err
	}
	if o.Identities, o.Scratch, o.From, err = s.ForReading(ctx); err != nil {
		return err
	}
	if o.To, err = targetRepository(ctx, s, o.From); err != nil {
		return err
	}
	out, err := rekey.Run(ctx, o)
	if err != nil {
		return err
	}
	if err := s.Answer(out, func(p *term.Page) { rekeyPage(p, out) }); err != nil {
		return err
	}
	if n := len(out.Problems); n > 0 {
		return command.Wanting(cmp.Or(out.Hint, "for details: steward backup verify --all"),
			"%s not rekeyed: keep the old repository", term.Counted(n, "object was", "objects were"))
	}
	s.Note("next: pin this machine under trust.hosts: %s", trust.Pin{Host: command.Hostname(), Key: out.Signer})
	s.Note("pin all masters there too: with any pin, the backups of unpinned hosts are ignored")
	s.Note("then verify the new repository with only the new identity: see docs/backup/copies.md")
	s.Note("warning: an old identity still decrypts every object whose old header its holder has seen")
	if n := out.Ignored; n > 0 { // a former master's backups look the same as forged ones
		return command.Wanting("pin every host that was ever a master (docs/reference/security.md), and repeat the command",
			"left out %s that no trusted host has signed: keep the old repository unless that is intended",
			term.Counted(n, "object", "objects"))
	}
	return nil
}

func rekeyPage(p *term.Page, out *rekey.Result) {
	for _, f := range out.Problems[:min(len(out.Problems), screen.NotesMax)] {
		p.Line("%s failed: %s", f.Key, f.Problem)
	}
	if more := len(out.Problems) - screen.NotesMax; more > 0 {
		p.Line("%d more failed; -o json lists them", more)
	}
	t := term.NewTable("objects", ">rekeyed", ">skipped")
	t.Row("backups", out.Backups.Written, out.Backups.Skipped)
	t.Row("segments", out.Segments.Written, out.Segments.Skipped)
	t.Row("node kits", out.Kits.Written, out.Kits.Skipped)
	p.Table(t)
	p.Line("%s written to %s", term.Bytes(out.Bytes), out.To)
	p.Line("recipients: %s", strings.Join(out.Recipients, ", "))
	if n := out.Unencrypted; n > 0 {
		p.Line("%s NOT ENCRYPTED, as before", term.Counted(n, "object is", "objects are"))
	}
	if out.Authority {
		p.Line("the CA's key in %s/ca/ was not rekeyed", out.From)
	}
}
