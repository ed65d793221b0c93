package backupcmd

import (
	"context"
	"errors"

	"etcd-steward/backup"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/cmd/steward/internal/source"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/term"
)

type exportOptions struct {
	point command.PointOptions
	to    string
}

func exportCommand() *command.Spec {
	o := new(exportOptions)
	return &command.Spec{
		Name:    "export",
		Summary: "write any restore point as a plain file that etcdutl restores",
		Args:    "[ID|newest]",
		Usage:   "steward backup export ID|newest|--to-revision R|--to-time TIME --to FILE|- [flags]",
		Help: `Writes the file that "etcdctl snapshot save" would have written. It contains the
cluster's secrets in plain text. An existing file is never replaced.`,
		Details: `The file is decrypted, decompressed and verified, with etcd's hash at its end. A
revision or a time is rebuilt from a snapshot and the change log.`,
		Examples: []string{
			"steward backup export newest --to etcd.db --identity steward-identity.txt",
			"steward backup export --to-time -15m --to etcd.db",
			"etcdutl snapshot restore etcd.db --data-dir /var/lib/etcd",
		},
		Flags: append(o.point.MomentFlags(), command.String(&o.to, "to", "`FILE` to write; - is standard output")),
		Uses:  command.Reading | command.Spool,
		Run:   o.run,
	}
}

func (o *exportOptions) run(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	o.point.ID = s.Arg(0)
	if o.point.ID == "" && !s.Given(&o.point.Revision, &o.point.Time, &o.point.Timeline) {
		return s.Usage("missing argument: ID|newest, --to-revision or --to-time")
	}
	at, err := o.point.Point(s.Call)
	if err != nil {
		return err
	}
	job := backup.ExportOptions{To: o.to}
	switch {
	case o.to == "":
		return s.Usage("missing flag: --to FILE")
	case o.to == "-" && s.JSON():
		return s.Usage("--to - and -o %s both write to standard output", s.Flags.Output)
	case o.to == "-" && term.IsTerminal(s.Stdout):
		return fail.Refused(errors.New("refusing to write a database to a terminal"),
			"--to FILE, or redirect the output")
	case o.to == "-":
		job.Stream, job.To = s.Stdout, ""
	}
	q := source.Request{Use: source.Restoring, Point: at, Flags: &o.point}
	from, err := source.View(ctx, s, &q)
	if err != nil {
		return err
	}
	job.Repo, job.Point, job.Identities, job.Scratch = from.Repo, q.Point, from.Identities, from.Scratch
	job.Progress = s.Bars.Update
	out, err := backup.Export(ctx, job)
	if err != nil {
		return err
	}
	s.NotePoint("", out.Point)
	if out.Rebuilt != nil {
		for _, line := range out.Rebuilt.Lines(out.Point) {
			s.Note("%s", line)
		}
	}
	if job.Stream != nil {
		s.Note("%s: %d bytes written, revision %d", out.ID, out.Bytes, out.Revision)
		return nil
	}
	return s.Answer(out, func(p *term.Page) {
		p.Line("%s  %s, revision %d, in %s", out.ID, term.Bytes(out.Bytes), out.Revision, out.File)
	})
}
