package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"etcd-steward/backup"
	"etcd-steward/backup/point"
	"etcd-steward/backup/repo"
	"etcd-steward/backup/repo/object"
	"etcd-steward/backup/store"
	"etcd-steward/backup/trust"
	"etcd-steward/cmd/internal/session"
	"etcd-steward/cmd/internal/session/source"
	"etcd-steward/cmd/steward/internal/command"
	"etcd-steward/internal/address"
	"etcd-steward/internal/hint"
	"etcd-steward/internal/term"
)

type copyOptions struct {
	to  targetStore
	all bool
}

func copyCommand() *command.Spec {
	o := new(copyOptions)
	return &command.Spec{
		Name:    "copy",
		Summary: "copy backups to a second store",
		Args:    "[ID...]",
		Usage:   "steward backup copy [ID...] --to URL [flags]",
		Help: `Copies all backups and the change log, or only the named backups. Nothing is
decrypted, so no identity is needed. An interrupted copy can be repeated.`,
		Details: `Every object is verified before and after it is copied. Objects that the second
store already has are skipped, unless a verification there has found them damaged: those are repaired.
If the second store is on another S3 server, describe that with the
--to-s3-... flags. Its keys come from its profile. For a copy on a schedule, see
docs/backup/copies.md.`,
		Examples: []string{
			"steward backup copy --to /mnt/usb/backups",
			`steward backup copy --to s3://elsewhere/backups \
   --to-s3-endpoint https://s3.example.org --to-s3-profile elsewhere`,
		},
		Flags: append(o.to.flags(), command.Bool(&o.all, "all", "copy every backup (the default without IDs)")),
		Uses:  command.Store | command.Azure | command.Signatures,
		Trust: session.Caretaker,
		Run:   o.run,
	}
}

func (o *copyOptions) run(ctx context.Context, s *command.Call) error {
	session.BoundMemory()
	job := backup.CopyOptions{IDs: command.BackupIDs(s.Arguments)}
	switch {
	case o.to.url == "":
		return s.Usage("missing flag: --to URL")
	case o.all && len(job.IDs) > 0:
		return s.Usage("IDs and --all are mutually exclusive")
	}
	if slices.Contains(job.IDs, point.Newest) {
		if _, err := source.ChooseStore(ctx, s.Session, source.Request{Use: source.Examining}); err != nil {
			return err
		}
	}
	var err error
	if job.From, err = s.Repository(ctx); err != nil {
		return err
	}
	job.To, err = o.to.openRepository(ctx, s, job.From)
	if err != nil && (job.To == nil || !errors.Is(err, object.ErrDamaged)) { // the copy repairs its identity
		return err
	}
	job.Progress = s.Bars.Update
	out, err := backup.Copy(ctx, job)
	if err != nil {
		return err
	}
	if err := s.Answer(out, func(p *term.Page) { copyPage(p, out, len(job.IDs) > 0) }); err != nil {
		return err
	}
	for _, d := range out.OnlyInCopy {
		s.Warn("%s; put back %s/%s, which is intact", d.Problem, out.To, d.Key)
	}
	switch {
	case out.OK:
		return nil
	case out.Failed+out.Changes.Failed == 0 && len(out.DocumentProblems) > 0:
		return session.Wanting(hint.F("put it back from the bucket's versions or another copy; otherwise move "+
			"it out of the store, and run `{steward backup create}`"), "%s was not copied", out.DocumentProblems[0].Key)
	}
	return session.Wanting(hint.F("for details: {steward backup verify --all}"), "%s and %s were not copied",
		term.Counted(out.Failed, "backup", "backups"), logSegments(out.Changes.Failed))
}

func copyPage(p *term.Page, out *backup.Copied, named bool) {
	for _, b := range out.Backups {
		if b.Problem != "" {
			p.Line("%s %s: %s", b.ID, b.Action, b.Problem)
		} else if named {
			p.Line("%s %s", b.ID, b.Action)
		}
	}
	for _, key := range out.Repaired {
		p.Line("%s repaired", key)
	}
	if len(out.Repaired) > 0 {
		p.Line("the damaged bytes are kept in %s/damaged; verify that store again to clear its findings", out.To)
	}
	for _, f := range slices.Concat(out.Changes.Problems, out.KitProblems, out.DocumentProblems) {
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

// targetStore is the store that a command writes to, beside the one that it reads.
type targetStore struct{ url, endpoint, region, caFile, profile string }

func (t *targetStore) flags() []*command.Flag {
	return []*command.Flag{
		command.String(&t.url, "to", "`URL` of the second store, or its configured name"),
		command.String(&t.endpoint, "to-s3-endpoint", "`URL` of the second S3 server").EmptyIsUnset(),
		command.String(&t.region, "to-s3-region", "`REGION` of the second bucket").MayBeEmpty(),
		command.String(&t.caFile, "to-s3-ca-file", "`FILE` with the only authorities to trust for it").MayBeEmpty(),
		command.String(&t.profile, "to-s3-profile", "`PROFILE` with its keys in the shared AWS files").MayBeEmpty(),
	}
}

// settings returns those of the target, and of the store in use. A URL gets the latter unless another server
// is named.
func (t *targetStore) settings(s *command.Call) (sc, source store.Config, err error) {
	if source, err = s.Config.StoreConfig(); err != nil {
		return sc, source, err
	}
	sc, named, err := s.Config.Stores().NamedStore(t.url)
	if err != nil {
		return sc, source, err
	}
	if !named {
		if sc.URL, err = s.Config.Stores().Absolute(t.url); err != nil {
			return sc, source, s.Usage("--to: %v", err)
		}
		if !s.Given(&t.endpoint, &t.profile) && store.AbilitiesOfURL(sc.URL).Settings == store.S3Block {
			sc.S3 = source.S3
		}
	}
	if store.AbilitiesOfURL(sc.URL).Settings == store.AzureBlock {
		if s.Given(&t.endpoint, &t.region, &t.caFile, &t.profile) {
			return sc, source, s.Usage("the --to-s3 flags do not apply to %s", sc.URL)
		}
		if cfg := *s.Config; !named {
			cfg.Store = sc.URL
			if sc, err = cfg.StoreConfig(); err != nil {
				return sc, source, err
			}
		}
	}
	sc.S3.Oldest = nil
	if s.Given(&t.profile) {
		sc.S3.AccessKeyID, sc.S3.SecretAccessKey, sc.S3.SessionToken = "", "", ""
	}
	for flag, field := range map[*string]*string{
		&t.endpoint: &sc.S3.Endpoint, &t.region: &sc.S3.Region, &t.caFile: &sc.S3.CAFile,
		&t.profile: &sc.S3.Profile,
	} {
		if s.Given(flag) {
			*field = *flag
		}
	}
	sc.S3.Endpoint = address.ServerURL(sc.S3.Endpoint)
	return sc, source, nil
}

// openRepository opens the cluster's repository in the target.
func (t *targetStore) openRepository(ctx context.Context, s *command.Call, from *repo.Repo) (
	*repo.Repo, error,
) {
	sc, source, err := t.settings(s)
	if err != nil {
		return nil, err
	}
	st, err := store.Open(ctx, sc)
	if err != nil {
		return nil, fmt.Errorf("--to: %w", err)
	}
	to, err := s.OpenRepository(ctx, st, from.Cluster())
	if to != nil && to.Store().String() == from.Store().String() &&
		(store.AbilitiesOfURL(sc.URL).Mounted || sc.S3.Endpoint == source.S3.Endpoint &&
			sc.Azure.ServiceURL() == source.Azure.ServiceURL()) {
		return nil, s.Usage("--to %s is the store to copy from", st)
	}
	return to, err
}
