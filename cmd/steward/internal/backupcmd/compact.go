package backupcmd

import (
	"context"
	"fmt"
	"time"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

type compactOptions struct{ point command.PointOptions }

func compactCommand() *command.Spec {
	o := new(compactOptions)
	return &command.Spec{
		Name:    "compact",
		Summary: "make a full snapshot from an older one and the change log",
		Usage:   "steward backup compact [--to-revision REVISION | --to-time TIME] [flags]",
		Help: `Makes the backup that "steward backup create" would have taken, without using
etcd. By default it is made of the newest recorded revision. Nothing is removed.`,
		Details: `It runs on any machine that has an identity and can write to the store. The result
is verified and compared with the hash of a cluster member before it becomes a backup. Users, roles,
alarms and members are those of the older snapshot: the change log has none of them.`,
		Examples: []string{
			"steward backup compact --dry-run",
			"steward backup compact --identity steward-identity.txt",
			"steward backup compact --to-time -6h --identity steward-identity.txt",
		},
		Flags:   o.point.MomentFlags(),
		Uses:    command.Reading | command.Sealing | command.Spool | command.DryRun,
		Changes: session.ChangesBackups, Preserves: true,
		Run: o.run,
	}
}

func (o *compactOptions) run(ctx context.Context, s *command.Call) error {
	session.BoundMemory()
	job, err := o.prepare(ctx, s)
	if err != nil {
		return err
	}
	job.Progress = s.Bars.Update
	out, err := backup.Compact(ctx, job)
	if err != nil {
		return err
	}
	if err := s.Answer(out, func(p *term.Page) { p.Line("%s", compactText(out)) }); err != nil {
		return err
	}
	for _, n := range out.Notes {
		s.Note("%s", n)
	}
	if job.DryRun && out.Nothing == "" {
		s.Note("dry run: nothing was changed")
	}
	return nil
}

// prepare checks the encryption before it uses the network.
func (o *compactOptions) prepare(ctx context.Context, s *command.Call) (
	job backup.CompactOptions, err error,
) {
	job = backup.CompactOptions{
		Unencrypted: s.Config.Encryption.None, DryRun: s.Flags.DryRun, Host: session.Hostname(),
	}
	if job.Point, err = o.point.Point(s); err != nil {
		return job, err
	}
	if job.Recipients, err = s.Config.Recipients(); err != nil {
		return job, err
	}
	q := source.Request{Use: source.Extending, Point: job.Point, IsNamed: o.point.IsNamed()}
	from, err := source.View(ctx, s.Session, &q)
	job.Repo, job.Point, job.Identities, job.Scratch = from.Repo, q.Point, from.Identities, from.Scratch
	return job, err
}

func compactText(out *backup.Compacted) string {
	if out.Nothing != "" {
		return "nothing to do: " + out.Nothing
	}
	source := fmt.Sprintf("backup %s (revision %d) and %s, %s", out.From, out.FromRevision,
		term.Counted(out.Segments, "segment", "segments"), term.Bytes(out.Stored))
	m := out.Backup
	if m == nil {
		return fmt.Sprintf("would make a backup of revision %d from %s", out.Revision, source)
	}
	return fmt.Sprintf("%s  revision %d, %s, %s stored as %s, made in %s from %s; %s", m.ID,
		m.Database.Revision, term.Counted(int(m.Database.Keys), "key", "keys"), term.Bytes(m.Database.Size),
		term.Bytes(m.Object.Size),
		term.Seconds(m.MadeFrom.Seconds), source, provenBy(m.MadeFrom.Proof, m.Database.Revision))
}

// provenBy returns how much of a snapshot is proven by the hash of a cluster member.
func provenBy(p *object.MemberProof, rev object.Revision) string {
	if p == nil {
		return "proven by checksums only: the change log has no member's hash to compare with"
	}
	hash := fmt.Sprintf("the hash that member %s reported at %s", p.MemberID, p.Time.Format(time.RFC3339))
	switch {
	case p.Revision >= rev:
		return fmt.Sprintf("proven: at revision %d it has %s", p.Revision, hash)
	case p.Revision+1 == rev:
		return fmt.Sprintf("proven to revision %d, where it has %s; revision %d is proven by checksums only",
			p.Revision, hash, rev)
	}
	return fmt.Sprintf(
		"proven to revision %d, where it has %s; revisions %d to %d are proven by checksums only",
		p.Revision, hash, p.Revision+1, rev)
}
