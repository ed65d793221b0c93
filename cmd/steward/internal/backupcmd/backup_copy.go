package backupcmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/urfave/cli/v2"

	"etcd-steward/backup"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/term"
)

func BackupCopyCommand() *cli.Command {
	return &cli.Command{
		Name:      "copy",
		Usage:     "copy backups to a second store",
		UsageText: "steward backup copy [ID...] --to URL [flags]",
		ArgsUsage: "[ID...]",
		Description: `Copies all backups and the change log, or only the named backups. Nothing is decrypted, so no identity is needed. Every object is verified
before and after it is copied. Objects that the second store already has are skipped, so an interrupted copy can be repeated.
If the second store is on another S3 server, describe that with the --to-s3-... flags. Its keys come from its profile.
For a copy on a schedule, see docs/backup/copies.md.

   steward backup copy --to /mnt/usb/backups
   steward backup copy --to s3://elsewhere/backups --to-s3-endpoint https://s3.example.org --to-s3-profile elsewhere`,
		Flags:  append(targetFlags(), command.BoolFlag("all", "copy every backup (the default without IDs)")),
		Action: command.Configured(backupCopy),
	}
}

func backupCopy(ctx context.Context, s *command.Session) error {
	command.BoundMemory()
	o := backup.CopyOptions{IDs: command.BackupIDs(s.Args().Slice())}
	switch {
	case s.String("to") == "":
		return s.Usage("missing flag: --to URL")
	case s.Bool("all") && len(o.IDs) > 0:
		return s.Usage("IDs and --all are mutually exclusive")
	}
	var err error
	if o.From, err = s.Repository(ctx); err != nil {
		return err
	}
	if o.To, err = targetRepository(ctx, s, o.From); err != nil {
		return err
	}
	o.Progress = s.Bars.Update
	out, err := backup.Copy(ctx, o)
	if err != nil {
		return err
	}
	if err := s.Answer(out, func(p *term.Page) { copyPage(p, out) }); err != nil || out.OK {
		return err
	}
	return command.Wanting("for details: steward backup verify --all", "%s and %s were not copied",
		term.Counted(out.Failed, "backup", "backups"), logSegments(out.Changes.Failed))
}

// targetFlags describe the store that a command writes to, beside the one that it reads.
func targetFlags() []cli.Flag {
	return []cli.Flag{
		command.TextFlag("to", "`URL` of the second store, or the name of a configured one"),
		command.TextFlag("to-s3-endpoint", "`URL` of the second S3 server"),
		command.TextFlag("to-s3-region", "`REGION` of the second bucket"),
		command.TextFlag("to-s3-ca-file", "`FILE` with the only authorities to trust for the second S3 server"),
		command.TextFlag("to-s3-profile", "`PROFILE` with its keys in the shared AWS files"),
	}
}

// targetRepository opens the cluster's repository in the store of targetFlags. A URL gets the settings of the
// store in use unless another server is named.
func targetRepository(ctx context.Context, s *command.Session, from *repo.Repo) (*repo.Repo, error) {
	source, err := s.Config.StoreConfig()
	if err != nil {
		return nil, err
	}
	sc, named, err := s.Config.Stores().NamedStore(s.String("to"))
	if err != nil {
		return nil, err
	}
	if !named {
		if sc.URL, err = s.Config.Stores().Absolute(s.String("to")); err != nil {
			return nil, s.Usage("--to: %v", err)
		}
		if !s.IsSet("to-s3-endpoint") && !s.IsSet("to-s3-profile") && store.Directory(sc.URL) == "" {
			sc.S3 = source.S3
		}
	}
	if s.IsSet("to-s3-profile") {
		sc.S3.AccessKeyID, sc.S3.SecretAccessKey, sc.S3.SessionToken = "", "", ""
	}
	for flag, field := range map[string]*string{
		"to-s3-endpoint": &sc.S3.Endpoint, "to-s3-region": &sc.S3.Region, "to-s3-ca-file": &sc.S3.CAFile,
		"to-s3-profile": &sc.S3.Profile,
	} {
		if s.IsSet(flag) {
			*field = s.String(flag)
		}
	}
	st, err := store.Open(ctx, sc)
	if err != nil {
		return nil, fmt.Errorf("--to: %w", err)
	}
	if st.String()+"/"+from.Cluster() == from.Store().String() &&
		(store.Directory(sc.URL) != "" || sc.S3.Endpoint == source.S3.Endpoint) {
		return nil, s.Usage("--to %s is the store to copy from", st)
	}
	return s.OpenRepository(ctx, st, from.Cluster())
}

func copyPage(p *term.Page, out *backup.Copied) {
	for _, b := range out.Backups {
		if b.Problem != "" {
			p.Line("%s %s: %s", b.ID, b.Action, b.Problem)
		}
	}
	for _, f := range slices.Concat(out.Changes.Problems, out.KitProblems) {
		p.Line("%s failed: %s", f.Key, f.Problem)
	}
	if c := out.Changes; c.Copied+c.Skipped+c.Failed > 0 {
		p.Line("change log: %s copied (%s), %d skipped, %d failed",
			term.Counted(c.Copied, "segment", "segments"), term.Bytes(c.Bytes), c.Skipped, c.Failed)
	}
	if out.Kits > 0 {
		p.Line("copied %s", term.Counted(out.Kits, "node kit", "node kits"))
	}
	p.Line("%d copied (%s), %d skipped, %d failed; now in %s", out.Copied, term.Bytes(out.Bytes), out.Skipped,
		out.Failed, out.To)
	signersLine(p, slices.Values(out.Backups), func(b backup.CopyResult) trust.Verdict { return b.Signed })
}
