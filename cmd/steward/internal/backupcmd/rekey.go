package backupcmd

import (
	"context"
	"strings"

	"etcd-steward/backup/rekey"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

type rekeyOptions struct{ to targetStore }

func rekeyCommand() *command.Spec {
	o := new(rekeyOptions)
	return &command.Spec{
		Name:    "rekey",
		Summary: "write the repository to another location, for other age recipients",
		Usage:   "steward backup rekey --to URL --identity FILE [flags]",
		Help: `Gives every backup, segment and node kit a new age header for the configured
recipients, or those of --recipient. An old identity still decrypts every object whose old header
its holder has seen. docs/backup/copies.md has the procedure.`,
		Details: `The file keys stay the same: the data are not encrypted again. The old repository
is only read, and the new location must be empty. Repeat the command to resume, or to add newer
backups. This machine signs the new objects: pin its key before you use them.`,
		Examples: []string{
			`steward backup rekey --to s3://backups/etcd-2 --recipient age1... \
   --identity old.txt --identity new.txt`,
		},
		Flags: o.to.flags(),
		Uses:  command.Reading | command.Sealing | command.Spool,
		Run:   o.run,
	}
}

func (o *rekeyOptions) run(ctx context.Context, s *command.Call) (err error) {
	if o.to.url == "" {
		return s.Usage("missing flag: --to URL (stored objects are never changed, so rekey writes new ones)")
	}
	job := rekey.Options{Progress: s.Bars.Update}
	to, _, err := o.to.settings(s)
	if err != nil {
		return err
	}
	if job.Recipients, err = s.Config.RecipientsIn(to); err != nil {
		return err
	}
	if s.TypedIdentities, err = s.IdentitiesOrAsk(ctx); err != nil {
		return err
	}
	if job.Identities, job.Scratch, job.From, err = s.ForReading(ctx); err != nil {
		return err
	}
	if job.To, err = o.to.openRepository(ctx, s, job.From); err != nil {
		return err
	}
	out, err := rekey.Run(ctx, job)
	if err != nil {
		return err
	}
	if err := s.Answer(out, func(p *term.Page) { rekeyPage(p, out) }); err != nil {
		return err
	}
	if n := len(out.Problems); n > 0 {
		return session.Wanting(out.Hint.Or(hint.F("for details: {steward backup verify --all}")),
			"%s not rekeyed: keep the old repository", term.Counted(n, "object was", "objects were"))
	}
	s.Note("next: pin this machine under trust.hosts: %s", trust.Pin{Host: session.Hostname(), Key: out.Signer})
	s.Note("pin all masters there too: with any pin, the backups of unpinned hosts are ignored")
	s.Note("then verify the new repository with only the new identity: see docs/backup/copies.md")
	s.Warn("an old identity still decrypts every object whose old header its holder has seen")
	if n := out.Ignored; n > 0 { // a former master's backups look the same as forged ones
		return session.Wanting(
			"pin every host that was ever a master (docs/reference/security.md), and repeat the command",
			"left out %s that no trusted host has signed: keep the old repository unless that is intended",
			term.Counted(n, "object", "objects"))
	}
	return nil
}

func rekeyPage(p *term.Page, out *rekey.Result) {
	for _, f := range out.Problems[:min(len(out.Problems), notesMax)] {
		p.Line("%s failed: %s", f.Key, f.Problem)
	}
	if more := len(out.Problems) - notesMax; more > 0 {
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
