package main

import (
	"context"
	"errors"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

func backupExportCommand() *cli.Command {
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
		Flags:  append(momentFlags(), textFlag("to", "`FILE` to write; - is standard output"), spoolFlag()),
		Action: configured(backupExport),
	}
}

func backupExport(ctx context.Context, s *session) error {
	boundMemory()
	id := s.Args().First()
	if id == "" && !s.IsSet("to-revision") && !s.IsSet("to-time") && !s.IsSet("timeline") {
		return s.usage("missing argument: ID|newest, --to-revision or --to-time")
	}
	at, err := s.point(id, "to")
	if err != nil {
		return err
	}
	o := backup.ExportOptions{Point: at, To: s.String("to")}
	switch {
	case o.To == "":
		return s.usage("missing flag: --to FILE")
	case o.To == "-" && s.json():
		return s.usage("--to - and -o %s both write to standard output", s.String("output"))
	case o.To == "-" && term.IsTerminal(s.stdout):
		return fail.Refused(errors.New("refusing to write a database to a terminal"),
			"--to FILE, or redirect the output")
	case o.To == "-":
		o.Stream, o.To = s.stdout, ""
	}
	if err := fallBack(ctx, s, at); err != nil {
		return err
	}
	if o.Identities, o.Scratch, o.Repo, err = s.forReading(ctx); err != nil {
		return err
	}
	if o.Point, err = chooseHistory(ctx, s, o.Repo, at); err != nil {
		return err
	}
	o.Progress = s.bars.Update
	out, err := backup.Export(ctx, o)
	if err != nil {
		return err
	}
	s.notePoint("", out.Point)
	if out.Rebuilt != nil {
		for _, line := range out.Rebuilt.Lines(out.Point) {
			s.note("%s", line)
		}
	}
	if o.Stream != nil {
		s.note("%s: %d bytes written, revision %d", out.ID, out.Bytes, out.Revision)
		return nil
	}
	return s.answer(out, func(p *term.Page) {
		p.Line("%s  %s, revision %d, in %s", out.ID, term.Bytes(out.Bytes), out.Revision, out.File)
	})
}
