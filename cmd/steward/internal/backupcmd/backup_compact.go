package backupcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/repo/manifest"
	"etcd-steward/backup/repo/object"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func BackupCompactCommand() *cli.Command {
	return &cli.Command{
		Name:      "compact",
		Usage:     "make a full snapshot from an older one and the change log",
		UsageText: "steward backup compact [--to-revision REVISION | --to-time TIME] [flags]",
		Description: `Makes the backup that ` + "`steward backup create`" + ` would have taken, without using etcd. It runs on any machine that has an identity and can write to
the store. The result is verified and compared with the hash of a cluster member before it becomes a backup.
By default it is made of the newest recorded revision. Nothing is removed.
Users, roles, alarms and members are those of the older snapshot: the change log has none of them.

   steward backup compact --dry-run
   steward backup compact --identity steward-identity.txt
   steward backup compact --to-time 2026-11-20T06:00:00Z --identity steward-identity.txt`,
		Flags:  append(command.MomentFlags(), command.DryRunFlag(), command.SpoolFlag()),
		Action: command.Configured(backupCompact),
	}
}

func backupCompact(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	o, err := compactOptions(ctx, s)
	if err != nil {
		return err
	}
	o.Progress = s.Bars.Update
	out, err := backup.Compact(ctx, o)
	if err != nil {
		return err
	}
	if err := s.Answer(out, func(p *term.Page) { p.Line("%s", compactText(out)) }); err != nil {
		return err
	}
	for _, n := range out.Notes {
		s.Note("%s", n)
	}
	if o.DryRun && out.Nothing == "" {
		s.Note("dry run: nothing was changed")
	}
	return nil
}

// compactOptions checks the encryption before it uses the network.
func compactOptions(ctx context.Context, s *command.Session) (o backup.CompactOptions, err error) {
	o = backup.CompactOptions{
		Unencrypted: s.Config.Encryption.None, DryRun: s.Bool("dry-run"), Host: command.Hostname(),
	}
	if o.Point, err = s.Point("", "to"); err != nil {
		return o, err
	}
	if o.Recipients, err = s.Config.Recipients(); err != nil {
		return o, err
	}
	if o.Identities, err = s.Identities(); err != nil {
		return o, err
	}
	if o.Scratch, err = s.SpoolDir(); err != nil {
		return o, err
	}
	if o.Repo, err = s.IntactRepository(ctx); err == nil {
		o.Point, err = command.ChooseHistory(ctx, s, o.Repo, o.Point)
	}
	return o, err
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
func provenBy(p *manifest.MemberProof, rev object.Revision) string {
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
