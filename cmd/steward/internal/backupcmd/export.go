package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strconv"

	"etcd-steward/backup"
	"etcd-steward/backup/dbfile"
	"etcd-steward/backup/foreign"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/operation/restores"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/fail"
	"etcd-steward/internal/host"
	"etcd-steward/internal/term"
	"etcd-steward/restore"
)

type exportOptions struct {
	point command.PointOptions
	to    string
	bump  string
}

func exportCommand() *command.Spec {
	o := new(exportOptions)
	return &command.Spec{
		Name:    "export",
		Summary: "write any restore point as a plain file that etcdutl restores",
		Args:    "[ID|newest]",
		Usage:   "steward backup export ID|newest|--to-revision R|--to-time TIME --to FILE|- [flags]",
		Help: `Writes the file that "etcdctl snapshot save" would have written. It contains the
cluster's secrets in plain text. An existing file is never replaced. The argument "newest"
is the newest snapshot alone; --to-revision newest includes the changes recorded since.`,
		Details: `The file is decrypted, decompressed and verified, with etcd's hash at its end. A
revision or a time is rebuilt from a snapshot and the change log. With an ID, it is rebuilt from that
snapshot. The restores of k3s, RKE2, k0s and Talos do not bump the revision, so pass
--bump-revision auto for them. A file with a bump lacks the history, and so can be much smaller.`,
		Examples: []string{
			"steward backup export --to-revision newest --to etcd.db --identity id.txt",
			"steward backup export --to-time -15m --to etcd.db",
			"etcdutl snapshot restore etcd.db --data-dir /var/lib/etcd",
		},
		Flags: append(o.point.MomentFlags(),
			command.String(&o.to, "to", "`FILE` to write; - is standard output"),
			command.String(&o.bump, "bump-revision",
				"add this `NUMBER` to the revision, so that watchers notice a restore; auto chooses it")),
		Uses: command.Reading | command.Spool | command.Restoring,
		Run:  o.run,
	}
}

func (o *exportOptions) run(ctx context.Context, s *command.Call) error {
	session.BoundMemory()
	o.point.ID = s.Arg(0)
	if o.point.ID == "" && !s.Given(&o.point.Revision, &o.point.Time, &o.point.Timeline) {
		return s.Usage("missing argument: ID|newest, --to-revision or --to-time")
	}
	at, err := o.point.Point(s)
	if err != nil {
		return err
	}
	job := backup.ExportOptions{To: o.to, Users: s.ConsentToUsers}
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
	if s.Given(&o.bump) {
		requested, err := o.requestedBump(s)
		if err != nil {
			return err
		}
		job.Bump = func(at object.Revision) (int64, error) {
			return restore.BumpFor(ctx, job.Repo, at, requested)
		}
	}
	ctx, segments := repo.WithSegmentCache(ctx, foreign.TempDir())
	defer segments.Close()
	q := source.Request{Use: source.Restoring, Point: at, IsNamed: o.point.IsNamed()}
	from, err := source.View(ctx, s.Session, &q)
	if err != nil {
		return err
	}
	job.Repo, job.Point, job.Identities, job.Scratch = from.Repo, q.Point, from.Identities, from.Scratch
	job.Progress = s.Bars.Update
	segments.StopGrowing()
	out, err := backup.Export(ctx, job)
	if err != nil {
		return err
	}
	restores.WarnOfExport(ctx, s.Session, from, q.Point, out.File)
	return reportExport(s, out)
}

// requestedBump returns nil for auto.
func (o *exportOptions) requestedBump(s *command.Call) (*int64, error) {
	if o.bump == "auto" {
		return nil, nil
	}
	n, err := strconv.ParseInt(o.bump, 10, 64)
	if err != nil || n < 0 {
		return nil, s.Usage("--bump-revision %q: want auto, or a number from 0", o.bump)
	}
	return &n, nil
}

func reportExport(s *command.Call, out *backup.Exported) error {
	s.NotePoint("", out.Point)
	if out.Rebuilt != nil {
		for _, line := range out.Rebuilt.Lines(out.Point) {
			s.Note("%s", line)
		}
	}
	if warning := dbfile.QuotaWarning(out.Bytes, s.Quota(), out.History,
		"with --bump-revision auto"); warning != "" {
		s.Alert("%s", warning)
	}
	revision := fmt.Sprintf("revision %d", out.Revision)
	if out.NewRevision > 0 {
		revision += fmt.Sprintf(" bumped to %d", out.NewRevision)
	}
	if out.File == "" {
		s.Note("%s: %d bytes written, %s", out.ID, out.Bytes, revision)
		return nil
	}
	err := s.Answer(out, func(p *term.Page) {
		p.Line("%s  %s, %s, in %s", out.ID, term.Bytes(out.Bytes), revision, out.File)
	})
	owner := s.Machine().Owner
	if owner != nil && err == nil {
		noteRestoreSteps(s, owner, out)
	}
	return err
}

// noteRestoreSteps says how the distribution of this machine restores an export.
func noteRestoreSteps(s *command.Call, owner *host.Distribution, out *backup.Exported) {
	if out.NewRevision == 0 {
		s.Warn("without --bump-revision auto, clients that keep running can miss changes after a restore")
	}
	file, _ := filepath.Abs(out.File) // the server changes its directory
	s.Note("to restore it with %s:", owner.Name)
	for i, step := range owner.RestoreSteps(file) {
		s.Note("  %d. %s", i+1, step)
	}
}
