package backupcmd

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

func BackupExportCommand() *cli.Command {
	return &cli.Command{
		Name:      "export",
		Usage:     "write any restore point as a plain file that etcdutl restores",
		UsageText: "steward backup export ID|newest|--to-revision R|--to-time TIME --to FILE|- [flags]",
		ArgsUsage: "[ID|newest]",
		Description: `Writes the file that ` + "`etcdctl snapshot save`" + ` would have written: decrypted, decompressed and verified, with etcd's hash at its end.
An existing file is never replaced. The file contains the cluster's secrets in plain text.
A revision or a time is rebuilt from a snapshot and the change log.

   steward backup export newest --to /root/snapshot.db --identity steward-identity.txt
   steward backup export --to-time -15m --to /root/snapshot.db --identity steward-identity.txt
   etcdutl snapshot restore /root/snapshot.db --data-dir /var/lib/etcd ...`,
		Flags:  append(command.MomentFlags(), command.TextFlag("to", "`FILE` to write; - is standard output"), command.SpoolFlag()),
		Action: command.Configured(backupExport),
	}
}

func backupExport(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	id := s.Args().First()
	if id == "" && !s.IsSet("to-revision") && !s.IsSet("to-time") && !s.IsSet("timeline") {
		return s.Usage("missing argument: ID|newest, --to-revision or --to-time")
	}
	at, err := s.Point(id, "to")
	if err != nil {
		return err
	}
	o := backup.ExportOptions{Point: at, To: s.String("to")}
	switch {
	case o.To == "":
		return s.Usage("missing flag: --to FILE")
	case o.To == "-" && s.JSON():
		return s.Usage("--to - and -o %s both write to standard output", s.String("output"))
	case o.To == "-" && term.IsTerminal(s.Stdout):
		return fail.Refused(errors.New("refusing to write a database to a terminal"),
			"--to FILE, or redirect the output")
	case o.To == "-":
		o.Stream, o.To = s.Stdout, ""
	}
	if err := command.FallBack(ctx, s, at); err != nil {
		return err
	}
	if o.Identities, o.Scratch, o.Repo, err = s.ForReading(ctx); err != nil {
		return err
	}
	if o.Point, err = command.ChooseHistory(ctx, s, o.Repo, at); err != nil {
		return err
	}
	o.Progress = s.Bars.Update
	out, err := backup.Export(ctx, o)
	if err != nil {
		return err
	}
	s.NotePoint("", out.Point)
	if out.Rebuilt != nil {
		for _, line := range out.Rebuilt.Lines(out.Point) {
			s.Note("%s", line)
		}
	}
	if o.Stream != nil {
		s.Note("%s: %d bytes written, revision %d", out.ID, out.Bytes, out.Revision)
		return nil
	}
	return s.Answer(out, func(p *term.Page) {
		p.Line("%s  %s, revision %d, in %s", out.ID, term.Bytes(out.Bytes), out.Revision, out.File)
	})
}
